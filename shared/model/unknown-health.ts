/** The instances whose status in the catalog is not current, and why. */

import { choice, int, listOf, type Static, struct, text } from './schema.ts';

export const UnknownHealth = struct(
  "A service's instances on one node that keep their last status for the same reason.",
  {
    Node: text(),
    Service: text(),
    ServiceIDs: listOf(text()),
    Reason: choice(
      'Heartbeats wait for a gateway, a check has lost its file, or no Kubernetes syncer confirms the instances.',
      'gateway',
      'check-file',
      'syncer',
    ),
    Subject: text('The gateway, if it is known; the check ID; or the Kubernetes cluster.'),
    FromMs: int('The entry counts from this Unix time on, which allows for a restart of the syncer.'),
  },
  { name: 'UiUnknownHealth' },
);
export type UnknownHealth = Static<typeof UnknownHealth>;
