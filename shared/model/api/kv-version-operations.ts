/**
 * The operations of KV versioning. They have paths of their own because an older agent ignores unknown parameters
 * of `/v1/kv`, and would overwrite or delete the key.
 */

import { KvVersioning, KvVersions } from '../kv-versions.ts';
import { bool, int, listOf, text } from '../schema.ts';
import { extension, get, put, READ, remove } from './operation.ts';

export const KV_VERSION_OPERATIONS = {
  kvVersioningList: extension(
    get('/v1/kv-versioning', 'storable', 'The versioned prefixes.', listOf(KvVersioning), READ),
  ),
  kvVersioningEnable: extension(
    put(
      '/v1/kv-versioning/{prefix}',
      'key',
      'Keeps the previous values of the keys under a prefix, or changes its budget.',
      bool(),
      ['dc', 'max-bytes'],
    ),
  ),
  kvVersioningDisable: extension(
    remove(
      '/v1/kv-versioning/{prefix}',
      'key',
      'Stops versioning a prefix and removes its versions. Returns `false` if it was not versioned.',
      bool(),
      ['dc'],
    ),
  ),
  kvVersionsGet: extension(
    get('/v1/kv-versions/{key}', 'no-store', 'The previous values of a key.', KvVersions, READ),
  ),
  kvVersionsPurge: extension(
    remove(
      '/v1/kv-versions/{key}',
      'key',
      'Removes the previous values of a key, or of a prefix with `recurse`, and returns their number.',
      int(),
      ['dc', 'recurse'],
    ),
  ),
  kvDeletedKeys: extension(
    get(
      '/v1/kv-deleted/{prefix}',
      'storable',
      'The deleted keys that can be restored.',
      listOf(text()),
      READ,
    ),
  ),
  kvRollback: extension(
    put(
      '/v1/kv-rollback/{key}',
      'key',
      'Restores a previous value and its flags. Returns `false` if the `cas` condition fails.',
      bool(),
      ['dc', 'version', 'cas'],
      { otherwise: { 404: 'The key has no such version.' } },
    ),
  ),
};
