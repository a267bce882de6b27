/** `KVVersions.*`: previous values of keys, and rollback. */

import { badRequest } from '../../../shared/errors.ts';
import {
  DEFAULT_BUDGET_BYTES,
  type KvVersions,
  MAX_BUDGET_BYTES,
  MIN_BUDGET_BYTES,
} from '../../../shared/model/kv-versions.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  kvDeletedKeys,
  kvRollback,
  kvVersioningDisable,
  kvVersioningEnable,
  kvVersioningList,
  kvVersionsGet,
  kvVersionsPurge,
} from '../../rpc/endpoints.ts';
import { BULK_THRESHOLD, BULK_TOUCH_THRESHOLD } from '../../state/change.ts';
import { byteText, fromByteText, keysFrom } from '../../state/collections/byte-text.ts';
import type { KeyRange } from '../../state/collections/ordered-map.ts';
import { packedToBase64 } from '../../state/collections/packed-bytes.ts';
import { setKey } from '../../state/kv/kv.ts';
import {
  disableVersioning,
  enableProblem,
  enableVersioning,
  purgeVersions,
  versioningOf,
} from '../../state/kv/kv-versions.ts';
import { type QueryResult, resultFrom } from '../../state/query-result.ts';
import { kvVersionsSize } from '../../state/record-size.ts';
import { tableIndex } from '../../state/table-indexes.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import { purgeKeys } from '../../state/undo/revisions.ts';
import { logCommand } from '../commands/commands.ts';
import { readFromTables, writeByCommand } from './define.ts';

interface KeySelection {
  readonly key: string;
  readonly isPrefix: boolean;
}

const enable = logCommand(
  'kv-versioning-enable',
  (change, { prefix, maxBytes }: { prefix: string; maxBytes: number }) =>
    enableVersioning(change, prefix, maxBytes),
  (tables, { prefix, maxBytes }) => (tables.kvVersioning.get(byteText(prefix))?.Bytes ?? 0) > maxBytes,
);

const disable = logCommand('kv-versioning-disable', (change, { prefix }: { prefix: string }) =>
  disableVersioning(change, prefix),
);

const purge = logCommand(
  'kv-versions-purge',
  function* (change, keys: KeySelection) {
    return (yield* purgeKeys(change, rangeOf(keys))) + (yield* purgeVersions(change, rangeOf(keys)));
  },
  (tables, keys) =>
    tables.kvVersions.hasMoreThan(BULK_THRESHOLD, rangeOf(keys)) ||
    (keys.isPrefix && tables.undo.size > BULK_TOUCH_THRESHOLD),
);

const rollback = logCommand(
  'kv-rollback',
  (
    change,
    { key, version, cas }: { key: string; version: number; cas: number | null },
  ): 'restored' | 'conflict' | 'missing' => {
    const { kv, kvVersions } = change.tables;
    const bytes = byteText(key);
    if (cas !== null && cas !== (kv.get(bytes)?.modifyIndex ?? 0)) return 'conflict';
    const found = kvVersions.get(bytes)?.find(({ index }) => version === 0 || index === version);
    if (found === undefined) return 'missing';
    setKey(change, { key, value: found.value, flags: found.flags });
    return 'restored';
  },
);

export const kvVersionHandlers = [
  readFromTables(kvVersionsGet, (tables, { key }) => versionsOf(tables, key)),
  readFromTables(kvDeletedKeys, (tables, { prefix }) => deletedKeys(tables, prefix)),
  readFromTables(kvVersioningList, (tables) =>
    resultFrom(['kvs', 'kv-versions'], [topic.kvTree(''), topic.kvVersions], tables.kvVersioning.values()),
  ),
  writeByCommand(kvVersioningEnable, [enable], ({ prefix, maxBytes: requested }, _, tables) => {
    const maxBytes = requested ?? tables.kvVersioning.get(byteText(prefix))?.MaxBytes ?? DEFAULT_BUDGET_BYTES;
    if (maxBytes < MIN_BUDGET_BYTES || maxBytes > MAX_BUDGET_BYTES)
      throw badRequest(`max-bytes must be from ${MIN_BUDGET_BYTES} to ${MAX_BUDGET_BYTES}`);
    const problem = enableProblem(tables, prefix);
    if (problem !== undefined) throw badRequest(problem);
    return enable({ prefix, maxBytes });
  }),
  writeByCommand(kvVersioningDisable, [disable], ({ prefix }) => disable({ prefix })),
  writeByCommand(kvVersionsPurge, [purge], ({ key, isPrefix }) => purge({ key, isPrefix })),
  writeByCommand(kvRollback, [rollback], ({ key, version, cas }) => rollback({ key, version, cas })),
];

function rangeOf({ key, isPrefix }: KeySelection): KeyRange {
  const from = byteText(key);
  return isPrefix ? keysFrom(from) : { from, to: `${from}\0` };
}

function versionsOf(tables: Tables, key: string): QueryResult<KvVersions> {
  const bytes = byteText(key);
  const versions = tables.kvVersions.get(bytes) ?? [];
  return {
    value: {
      Enabled: versioningOf(tables, bytes) !== undefined,
      ModifyIndex: tables.kv.get(bytes)?.modifyIndex ?? 0,
      Versions: versions.map(({ index, timeMs, isDeleted, flags, value, by }) => ({
        Version: index,
        Time: new Date(timeMs).toISOString(),
        Deleted: isDeleted,
        ...(by !== undefined && { By: by }),
        Flags: flags,
        Value: packedToBase64(value) || null,
      })),
    },
    indexOf: (now) =>
      Math.max(now.kv.get(bytes)?.modifyIndex ?? tableIndex(now, 'kvs'), tableIndex(now, 'kv-versions')),
    topics: [topic.kvKey(key), topic.kvVersions],
    weightBytes: Math.ceil(kvVersionsSize(versions, bytes) * 1.34),
  };
}

function* deletedKeys(tables: Tables, prefix: string): Steps<QueryResult<string[]>> {
  const keys: string[] = [];
  let weightBytes = 0;
  yield* tables.kvVersions.scanInSteps(keysFrom(byteText(prefix)), (_, key) => {
    if (tables.kv.get(key) !== undefined) return;
    keys.push(fromByteText(key));
    weightBytes += 24 + key.length;
  });
  return resultFrom(['kvs', 'kv-versions'], [topic.kvTree(prefix), topic.kvVersions], keys, weightBytes);
}
