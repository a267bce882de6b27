/** Schemas for transaction requests, their RPC form and their results. */

import {
  CatalogCheck,
  CatalogService,
  HealthCheck,
  HealthCheckDefinition,
  Node,
  Service,
} from './catalog.ts';
import { KvEntry } from './kv.ts';
import { EMBEDDED_META } from './prepared-query.ts';
import {
  bytes,
  choice,
  durationText,
  int,
  listOf,
  optional,
  orNull,
  required,
  type Static,
  struct,
  text,
  uint64,
  unionOf,
} from './schema.ts';

const verb = text("The operation's verb. It is validated later.");
const index = text('An unsigned number, as text so that operations are plain JSON data.', {
  pattern: /^(?:0|[1-9]\d{0,19})$/,
});
const { CreateIndex, ModifyIndex, ...node } = Node.fields;

const TxnKvOp = struct('', {
  kind: choice('', 'kv'),
  verb,
  key: text('Key, or prefix for the tree verbs.'),
  value: orNull(bytes('Null for an empty value and for verbs that write no value.')),
  flags: uint64(),
  index,
  session: text(),
});
export type TxnKvOp = Static<typeof TxnKvOp>;

const TxnNodeOp = struct('', { kind: choice('', 'node'), verb, node: struct('', node), index });
export type TxnNodeOp = Static<typeof TxnNodeOp>;

const TxnServiceOp = struct('', {
  kind: choice('', 'service'),
  verb,
  node: text(),
  service: CatalogService,
  index,
});
export type TxnServiceOp = Static<typeof TxnServiceOp>;

const TxnCheckOp = struct('', { kind: choice('', 'check'), verb, check: CatalogCheck, index });
export type TxnCheckOp = Static<typeof TxnCheckOp>;

export const TxnOp = unionOf('', TxnKvOp, TxnNodeOp, TxnServiceOp, TxnCheckOp);
export type TxnOp = Static<typeof TxnOp>;

/** A duration field named `<name>Duration` in bodies. That name takes precedence over the legacy `<name>`. */
const newer = (name: keyof HealthCheckDefinition) =>
  optional(durationText(HealthCheckDefinition.fields[name].doc, { json: `${name}Duration`, old: [name] }));
const catalogVerb = required(text('`set`, `cas`, `get`, `delete` or `delete-cas`.'));
const expectedIndex = uint64('The expected index, for `cas` and `delete-cas`.');

/** `PUT /v1/txn` is a list of these. */
export const TxnOperation = struct(
  'One operation of a transaction. Exactly one property must be set.',
  {
    KV: optional(
      struct(
        'An operation on a key.',
        {
          Verb: required(
            text(
              '`set`, `cas`, `lock`, `unlock`, `get`, `get-or-empty`, `get-tree`, `check-index`, `check-session`, `check-not-exists`, `delete`, `delete-cas` or `delete-tree`.',
            ),
          ),
          Key: required(text('The key, or a prefix for `get-tree` and `delete-tree`.')),
          Value: orNull(bytes('The value to write, in base64.')),
          Flags: uint64('An opaque number stored with the value.'),
          Index: uint64('The expected `ModifyIndex`, for `cas`, `check-index` and `delete-cas`.'),
          Session: text('The session ID, for `lock`, `unlock` and `check-session`.'),
        },
        { drops: ['Namespace'], alwaysEmpty: ['Partition'] },
      ),
    ),
    Node: optional(
      struct('An operation on a node.', {
        Verb: catalogVerb,
        Node: required(
          struct(
            'The node.',
            { ...node, CreateIndex, ModifyIndex: expectedIndex },
            { alwaysEmpty: ['Partition', 'PeerName'] },
          ),
        ),
      }),
    ),
    Service: optional(
      struct('An operation on a service instance.', {
        Verb: catalogVerb,
        Node: required(text('The node of the instance.')),
        Service: required(
          struct(
            'The instance.',
            {
              ...CatalogService.fields,
              Service: text(CatalogService.fields.Service.doc),
              ModifyIndex: expectedIndex,
            },
            { drops: ['ContentHash', 'Namespace', 'Partition', 'Datacenter', 'CreateIndex'] },
          ),
        ),
      }),
    ),
    Check: optional(
      struct('An operation on a check.', {
        Verb: catalogVerb,
        Check: required(
          struct(
            'The check.',
            {
              ...CatalogCheck.fields,
              Definition: struct(
                HealthCheckDefinition.doc,
                {
                  ...HealthCheckDefinition.fields,
                  Interval: newer('Interval'),
                  Timeout: newer('Timeout'),
                  DeregisterCriticalServiceAfter: newer('DeregisterCriticalServiceAfter'),
                },
                { isApart: true, drops: 'all' },
              ),
              ModifyIndex: expectedIndex,
            },
            { drops: ['Namespace', 'Partition', 'CreateIndex'] },
          ),
        ),
      }),
    ),
  },
  { name: 'TxnOperation' },
);
export type TxnOperation = Static<typeof TxnOperation>;

export const TxnResult = struct(
  'The result of one operation. Exactly one property is set.',
  { KV: optional(KvEntry), Node: optional(Node), Service: optional(Service), Check: optional(HealthCheck) },
  { name: 'TxnResult' },
);
export type TxnResult = Static<typeof TxnResult>;
/** The part of a result that decides who may read it. */
export type TxnSubject = Omit<TxnResult, 'KV'> & { readonly KV?: { readonly Key: string } };

export const TxnError = struct(
  'The error of one operation.',
  { OpIndex: int("The operation's position in the request."), What: text() },
  { name: 'TxnError' },
);
export type TxnError = Static<typeof TxnError>;

/** Exactly one of the two is null. If there are errors, no operation was applied. */
const outcome = { Results: orNull(listOf(TxnResult)), Errors: orNull(listOf(TxnError)) };
const TxnOutcome = struct('', outcome);
export type TxnOutcome = Static<typeof TxnOutcome>;

export const TxnAnswer = struct(
  'The results of a committed transaction, or the errors of a rolled-back one. Read-only transactions include query metadata.',
  {
    ...outcome,
    Index: optional(EMBEDDED_META.Index),
    LastContact: optional(EMBEDDED_META.LastContact),
    KnownLeader: optional(EMBEDDED_META.KnownLeader),
    ConsistencyLevel: optional(EMBEDDED_META.ConsistencyLevel),
    NotModified: optional(EMBEDDED_META.NotModified),
    Backend: optional(EMBEDDED_META.Backend),
    ResultsFilteredByACLs: optional(EMBEDDED_META.ResultsFilteredByACLs),
  },
  { name: 'TxnAnswer' },
);
export type TxnAnswer = Static<typeof TxnAnswer>;

const KV_WRITES: ReadonlySet<string> = new Set([
  'set',
  'cas',
  'lock',
  'unlock',
  'delete',
  'delete-cas',
  'delete-tree',
]);

/**
 * Whether the operation must go through the Raft log. Unknown KV verbs count as reads, unknown catalog verbs
 * as writes.
 */
export function isTxnWrite(op: { readonly kind: TxnOp['kind']; readonly verb: string }): boolean {
  return op.kind === 'kv' ? KV_WRITES.has(op.verb) : op.verb !== 'get';
}
