/** `KVS.*`: the KV store. */

import { refused } from '../../../shared/errors.ts';
import type { Steps } from '../../lib/steps.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import { internalLocks, type KvApplyArgs, kvApply, kvGet, kvList, kvListKeys } from '../../rpc/endpoints.ts';
import { type Change, prefixed } from '../../state/change.ts';
import { packBytes } from '../../state/collections/packed-bytes.ts';
import {
  deleteKey,
  deleteKeyIfUnchanged,
  deleteTree,
  isLongTreeDelete,
  lockKey,
  setKey,
  setKeyIfUnchanged,
  unlockKey,
} from '../../state/kv/kv.ts';
import { entriesUnder, heldKeys, type KeyAccess, keyEntry, keysStarting } from '../../state/kv/kv-queries.ts';
import type { Tables } from '../../state/tables.ts';
import { logCommand } from '../commands/commands.ts';
import type { HandlerResult, ReadHandler } from '../handlers.ts';
import { readFromTables, writeByCommand } from './define.ts';

/** Carries only the fields that the verb needs, since this is the most frequent log entry. */
type KvFields = Pick<KvApplyArgs, 'verb' | 'key'> & Partial<KvApplyArgs> & { readonly nowMs?: number };

const kv = logCommand(
  'kv',
  (change, fields: KvFields) => prefixed('raft apply failed: ', () => applyKv(change, fields)),
  (tables, { verb, key }) => verb === 'delete-tree' && isLongTreeDelete(tables, key),
);

export const kvHandlers = [
  readFromTables(kvGet, (tables, args) => keyEntry(tables, args.key)),
  listing(kvList, (tables, { prefix }, access) => entriesUnder(tables, prefix, access)),
  listing(kvListKeys, (tables, args, access) => keysStarting(tables, args.prefix, args.separator, access)),
  readFromTables(internalLocks, heldKeys),
  writeByCommand(
    kvApply,
    [kv],
    (args, { env }) => {
      const { verb, key, value, flags, index, session } = args;
      if (key === '' && verb !== 'delete-tree') throw refused('Must provide key');
      switch (verb) {
        case 'set':
          return kv({ verb, key, value, flags });
        case 'cas':
          return kv({ verb, key, value, flags, index });
        case 'lock':
          return kv({ verb, key, value, flags, session, nowMs: env.clock.nowMs() });
        case 'unlock':
          return kv({ verb, key, value, flags, session });
        case 'delete-cas':
          return kv({ verb, key, index });
        default:
          return kv({ verb, key });
      }
    },
    ({ key, verb }, { lockDelays }) => (verb === 'lock' && lockDelays?.isRunning(key) ? false : undefined),
  ),
];

function listing<Args, Result>(
  endpoint: ReadEndpoint<Args, Result>,
  list: (tables: Tables, args: Args, access?: KeyAccess) => Steps<HandlerResult<NoInfer<Result>>>,
): ReadHandler<Args, Result> {
  return {
    ...readFromTables(endpoint, list),
    queryFiltered: (tables, args, { authorizer }) =>
      list(tables, args, {
        canRead: (key) => authorizer.allows('key', 'read', key),
        rulesUnder: (prefix) => authorizer.keyRulesUnder(prefix),
      }),
  };
}

function applyKv(change: Change, fields: KvFields): boolean | Steps<boolean> {
  const { verb, key, value = NO_BYTES, flags = 0, index = 0, session = '' } = fields;
  const write = { key, value: packBytes(value), flags };
  switch (verb) {
    case 'set':
      return setKey(change, write);
    case 'cas':
      return setKeyIfUnchanged(change, write, Number(index));
    case 'lock':
      return lockKey(change, write, session);
    case 'unlock':
      return unlockKey(change, write, session);
    case 'delete':
      return deleteKey(change, key);
    case 'delete-cas':
      return deleteKeyIfUnchanged(change, key, Number(index));
    case 'delete-tree':
      return deleteTree(change, key);
    default:
      throw new Error(`log command with unknown KV verb "${String(verb satisfies never)}"`);
  }
}

const NO_BYTES = new Uint8Array(0);
