/** Requests by ID that the leader keeps refusing, or that keep replacing another host's instance. */

import { choice, int, listOf, type Static, struct, text } from './schema.ts';

export const ID_CONFLICTS_PATH = '/v1/internal/proconsul/id-conflicts';

export const CONFLICT_TEXTS = {
  replaced: 'a registration replaced a passing instance at another address',
  ambiguous: 'a request was refused because several instances have the ID',
  'no-fit': "a request was refused because hosts share the ID, and none of their instances is the caller's",
  'late-hook': "a request was refused because another host has replaced the caller's instance",
  'erased-address': 'a registration was refused because it would remove the address',
  'wrong-machine': 'a registration was refused because it would describe the wrong machine',
  taken: 'a registration was refused because another service has the ID',
} as const;
export type ConflictReason = keyof typeof CONFLICT_TEXTS;

export const IdConflict = struct(
  'A replacement or refusal that has happened three times within the last hour.',
  {
    Reason: text(
      `One of ${Object.keys(CONFLICT_TEXTS)
        .map((reason) => `\`${reason}\``)
        .join(', ')}.`,
    ),
    Kind: choice('What the ID names.', 'service', 'check'),
    ID: text('The requested ID. A long one is shortened.'),
    Count: int('How often it has happened without a pause of an hour.'),
    Callers: listOf(text(), 'The addresses of the latest callers.'),
  },
);
export type IdConflict = Static<typeof IdConflict>;
