/** Wire schemas for sessions. */

import { INDEXES } from './catalog.ts';
import { duration, listOf, optional, orNull, required, type Static, struct, text } from './schema.ts';

/** The fields that a client sets when creating a session. */
/** A longer `LockDelay` is accepted, but ends after this time. */
export const MAX_LOCK_DELAY_MS = 60_000;

export const SESSION_FIELDS = {
  Name: text('A name for display.'),
  Node: text(),
  LockDelay: duration("How long the session's locks cannot be acquired after it is invalidated."),
  Behavior: text('What happens to locked keys when the session is invalidated: `release` or `delete`.'),
  TTL: text('Empty, or `10s` to `24h`.'),
  NodeChecks: orNull(
    listOf(text(), 'IDs of node checks that invalidate the session when they become critical.'),
  ),
  ServiceChecks: orNull(
    listOf(
      struct(
        '',
        {
          ID: required(text('The check ID.')),
          Namespace: text('Unused, because namespaces are not supported.'),
        },
        { drops: 'all' },
      ),
      'Service checks that invalidate the session when they become critical.',
    ),
  ),
  Checks: optional(listOf(text('The legacy form of `NodeChecks`.'))),
};

export const Session = struct(
  'A session. `LockDelay` is nanoseconds.',
  { ID: text('', { format: 'uuid' }), ...SESSION_FIELDS, ...INDEXES },
  { name: 'Session' },
);
export type Session = Static<typeof Session>;

/**
 * The body of `PUT /v1/session/create`. An absent, empty and null check list each have a different meaning.
 */
export const SessionRequest = struct(
  'A session.',
  {
    ...SESSION_FIELDS,
    Node: optional(orNull(text("Defaults to the agent's node, or to no node through a gateway."))),
    LockDelay: duration(SESSION_FIELDS.LockDelay.doc, { default: 15e9 }),
    Behavior: text(SESSION_FIELDS.Behavior.doc, { known: ['release', 'delete'], default: 'release' }),
    NodeChecks: optional(
      orNull(
        listOf(
          text(),
          `${SESSION_FIELDS.NodeChecks.doc} Default: \`serfHealth\`, if the session has a node.`,
        ),
      ),
    ),
    Checks: optional(orNull(listOf(text(), 'The legacy form of `NodeChecks`.'))),
  },
  { name: 'SessionRequest', drops: 'all' },
);
