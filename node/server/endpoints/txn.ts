/** `Txn.*`: atomic transactions. */

import { ConsulError } from '../../../shared/errors.ts';
import type { TxnError, TxnKvOp, TxnOp, TxnOutcome } from '../../../shared/model/txn.ts';
import { AclFilter } from '../../acl/caller.ts';
import type { Steps } from '../../lib/steps.ts';
import type { AclView } from '../../rpc/access.ts';
import { txnApply, txnRead } from '../../rpc/endpoints.ts';
import { canReadResult } from '../../rpc/visible.ts';
import { requireEntriesFit } from '../../state/catalog/instance-size.ts';
import { hasLockDelay } from '../../state/kv/kv.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import {
  applyTransaction,
  isBulkTransaction,
  lockDelayProblem,
  readTransaction,
} from '../../state/writes/txn.ts';
import type { ResultVisibility } from '../../state/writes/txn-results.ts';
import { logCommand } from '../commands/commands.ts';
import { entryAdmission } from '../meta-key-admission.ts';
import { checkNodeId, namedService } from './catalog.ts';
import { readFromTables, writeByCommand } from './define.ts';

const transaction = logCommand(
  'txn',
  (change, { ops, admitsMetaKeys }: { ops: readonly TxnOp[]; admitsMetaKeys?: true; nowMs: number }) =>
    applyTransaction({ ...change, admitsMetaKeys }, ops),
  (tables, { ops }) => isBulkTransaction(tables, ops),
);

export const txnHandlers = [
  {
    ...readFromTables(txnRead, (tables, { ops }) => read(tables, ops)),
    queryVisible(tables: Tables, { ops }: { readonly ops: readonly TxnOp[] }, { authorizer }: AclView) {
      const filter = new AclFilter(authorizer);
      const hidesAllKeys = authorizer.visibilityKey('key') === 'none';
      return read(tables, ops, { canRead: (subject) => canReadResult(subject, filter), hidesAllKeys });
    },
  },
  writeByCommand(
    txnApply,
    [transaction],
    (args, context, tables) => {
      const ops = args.ops.map((op) => completed(op, context.datacenter));
      const writes = ops.flatMap((op) =>
        op.kind === 'service' && isSet(op) ? { ...op, isCas: op.verb === 'cas' } : [],
      );
      const checks = ops.flatMap((op) =>
        op.kind === 'check' && isSet(op) ? { node: op.check.Node, checks: [op.check] } : [],
      );
      const nodes = ops.flatMap((op) => (op.kind === 'node' && isSet(op) ? { node: op.node.Node } : []));
      requireEntriesFit(tables, [...nodes, ...writes, ...checks]);
      return transaction({
        ops,
        ...entryAdmission(context, tables, writes),
        nowMs: context.env.clock.nowMs(),
      });
    },
    ({ ops }, { env, lockDelays }, tables) =>
      problemsOf(ops, (key) => lockDelays?.isRunning(key) || hasLockDelay(tables, key, env.clock.nowMs())),
  ),
];

function isSet({ verb }: TxnOp): boolean {
  return verb === 'set' || verb === 'cas';
}

function* read(
  tables: Tables,
  ops: readonly TxnOp[],
  visibility?: ResultVisibility,
): Steps<QueryResult<TxnOutcome>> {
  const problems = problemsOf(ops, () => false);
  if (problems !== undefined) return { value: problems, indexOf: () => 1, topics: [] };
  return yield* readTransaction(tables, ops, visibility);
}

/** Validates the operations up front. If any is invalid, only these errors are reported. */
function problemsOf(ops: readonly TxnOp[], isDelayed: (key: string) => boolean): TxnOutcome | undefined {
  const errors = ops.flatMap((op, i): TxnError[] => {
    const problem = problemOf(op, isDelayed);
    return problem === undefined ? [] : [{ OpIndex: i, What: problem }];
  });
  return errors.length === 0 ? undefined : { Results: null, Errors: errors };
}

function problemOf(op: TxnOp, isDelayed: (key: string) => boolean): string | undefined {
  if (op.kind === 'kv') return kvProblem(op, isDelayed);
  if (op.verb === 'get') return undefined;
  try {
    if (op.kind === 'node' && op.node.Node === '') return 'Must provide node';
    if (op.kind === 'node' && op.node.ID !== '') checkNodeId(op.node.ID);
    if (op.kind === 'service') namedService(op.service);
    return undefined;
  } catch (thrown) {
    if (thrown instanceof ConsulError) return thrown.message;
    throw thrown;
  }
}

function kvProblem({ key, verb }: TxnKvOp, isDelayed: (key: string) => boolean): string | undefined {
  if (key === '' && verb !== 'delete-tree') return 'Must provide key';
  if (verb === 'lock' && isDelayed(key)) return lockDelayProblem(key);
  return undefined;
}

/** The operation with Consul's defaults filled in. */
function completed(op: TxnOp, datacenter: string): TxnOp {
  switch (op.kind) {
    case 'kv':
      return op;
    case 'node':
      return { ...op, node: { ...op.node, Datacenter: op.node.Datacenter || datacenter } };
    case 'service':
      return op.verb === 'get' ? op : { ...op, service: namedService(op.service) };
    case 'check':
      return op.verb === 'get'
        ? op
        : { ...op, check: { ...op.check, CheckID: op.check.CheckID || op.check.Name } };
    default:
      return op satisfies never;
  }
}
