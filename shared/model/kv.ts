/** The wire schema for KV entries. */

import { INDEXES } from './catalog.ts';
import { optional, orNull, type Static, struct, text, uint64 } from './schema.ts';

export const KvEntry = struct(
  'A key and its value.',
  {
    LockIndex: uint64("The number of times that the key's lock has been acquired."),
    Key: text(),
    Flags: uint64(),
    Value: orNull(text('null when empty.', { format: 'base64' })),
    Session: optional(text('The session that holds the lock.', { format: 'uuid' })),
    ...INDEXES,
  },
  { name: 'KvEntry' },
);
export type KvEntry = Static<typeof KvEntry>;
