/** The wire schemas and limits of KV versioning. */

import { bool, int, listOf, optional, orNull, type Static, struct, text, uint64 } from './schema.ts';

export const VERSIONS_PER_KEY = 10;
export const DEFAULT_BUDGET_BYTES = 8 * 2 ** 20;
export const MIN_BUDGET_BYTES = 1024;
export const MAX_BUDGET_BYTES = 64 * 2 ** 20;

export const KvVersioning = struct(
  'A prefix whose keys keep their previous values.',
  {
    Prefix: text(),
    MaxBytes: int('The budget. Above it, the oldest versions under the prefix are evicted.'),
    Bytes: int('Estimated memory of the stored versions.'),
  },
  { name: 'KvVersioning' },
);
export type KvVersioning = Static<typeof KvVersioning>;

export const KvVersion = struct(
  'A previous value of a key.',
  {
    Version: int('The index of the write that replaced or deleted this value.'),
    Time: text('The time of that write, in RFC 3339 format.'),
    Deleted: bool('Whether that write was a deletion.'),
    By: optional(
      text(
        "The author of that write: the person who signed in, or else the token's description. Needs `acl:read`.",
      ),
    ),
    Flags: uint64(),
    Value: orNull(text('null when empty.', { format: 'base64' })),
  },
  { name: 'KvVersion' },
);
export type KvVersion = Static<typeof KvVersion>;

export const KvVersions = struct(
  'The previous values of a key.',
  {
    Enabled: bool('Whether the key is under a versioned prefix.'),
    ModifyIndex: int('The `cas` value for a rollback. 0 if the key does not exist.'),
    Versions: listOf(KvVersion, 'Newest first.'),
  },
  { name: 'KvVersions' },
);
export type KvVersions = Static<typeof KvVersions>;
