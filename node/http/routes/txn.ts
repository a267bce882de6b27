/** `/v1/txn`. */

import { ConsulError, permissionDenied } from '../../../shared/errors.ts';
import { listOf } from '../../../shared/model/schema.ts';
import { isTxnWrite, type TxnOp, TxnOperation, type TxnOutcome } from '../../../shared/model/txn.ts';
import type { ReadMeta } from '../../rpc/backend.ts';
import { txnApply, txnRead } from '../../rpc/endpoints.ts';
import { metaKeyHint } from '../meta-key-hint.ts';
import { readOptions } from '../read-options.ts';
import { embeddedMeta, jsonReply, metaHeaders, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { callOptions, decodeBytes, requireValidPort, write } from './parts.ts';

const MAX_OPERATIONS = 128;
const Transaction = listOf(TxnOperation);

export async function transact(request: HttpRequest): Promise<Reply> {
  const ops = await operations(request);
  if (ops.some(isTxnWrite)) {
    for (const op of ops)
      if (op.kind === 'service' && (op.verb === 'set' || op.verb === 'cas'))
        await requireValidPort(request, op.node, op.service, callOptions(request));
    const outcome = await write(request, txnApply, { ops });
    return outcomeReply(
      outcome,
      request.isPretty,
      metaKeyHint(outcome.Errors?.map(({ What }) => What) ?? []),
    );
  }
  const { options } = readOptions(request, { neverBlocks: true });
  const { meta, value } = await request.context.dependencies.backend.read(txnRead, { ops }, options);
  // A permission error precedes the leader check, so the embedded metadata reports no leader.
  const isRefused = value.Errors?.some(({ What }) => What.startsWith(permissionDenied().message)) ?? false;
  const reportedMeta = isRefused ? { ...meta, knownLeader: false, lastContactMs: 0 } : meta;
  const embedded = embeddedMeta(reportedMeta, '', options.token);
  return outcomeReply({ ...value, ...embedded }, request.isPretty, leaderHeaders(meta));
}

function outcomeReply(outcome: TxnOutcome, pretty: boolean, headers: readonly string[]): Reply {
  return jsonReply(outcome, pretty, headers, outcome.Errors === null ? 200 : 409);
}

/** Only the KnownLeader and LastContact headers. */
function leaderHeaders(meta: ReadMeta): readonly string[] {
  return metaHeaders(meta, undefined).slice(2, 6);
}

/** @throws ConsulError 400 or 413 */
async function operations(request: HttpRequest): Promise<TxnOp[]> {
  const { kvMaxValueSize, txnMaxReqLen } = request.context.config;
  const limit = Math.max(txnMaxReqLen, kvMaxValueSize);
  const body = await request.body(limit, (contentLength) => tooLargeText(contentLength, limit));
  const decoded = decodeBytes(body, Transaction, 'Failed to parse body: ');
  if (decoded.length > MAX_OPERATIONS) {
    throw limitExceeded(`Transaction contains too many operations (${decoded.length} > ${MAX_OPERATIONS})`);
  }
  const ops = decoded.map(toTxnOp).filter((op) => op !== undefined);
  for (const op of ops) {
    const size = op.kind === 'kv' ? (op.value?.length ?? 0) : 0;
    if (op.kind === 'kv' && size > kvMaxValueSize) {
      const key = JSON.stringify(op.key);
      throw limitExceeded(`Value for key ${key} is too large (${size} > ${kvMaxValueSize} bytes)`);
    }
  }
  return ops;
}

/** A 413 that keeps the connection open, since the body was fully read. */
function limitExceeded(text: string): ConsulError {
  return new ConsulError('refused', 413, text);
}

/** Uses the first operation type that is set. Returns undefined for an empty operation. */
function toTxnOp({ KV, Node, Service, Check }: TxnOperation): TxnOp | undefined {
  if (KV !== undefined) {
    const { Verb: verb, Key: key, Index, Session: session } = KV;
    const isWrite = isTxnWrite({ kind: 'kv', verb });
    const written = isWrite ? { value: KV.Value, flags: KV.Flags } : { value: null, flags: 0 };
    return { kind: 'kv', verb, key, ...written, index: String(Index), session };
  }
  if (Node !== undefined) {
    const { CreateIndex: _, ModifyIndex, ...node } = Node.Node;
    return { kind: 'node', verb: Node.Verb, node, index: String(ModifyIndex) };
  }
  if (Service !== undefined) {
    const { ModifyIndex, ...service } = Service.Service;
    return { kind: 'service', verb: Service.Verb, node: Service.Node, service, index: String(ModifyIndex) };
  }
  if (Check === undefined) return undefined;
  const { ModifyIndex, ...check } = Check.Check;
  return { kind: 'check', verb: Check.Verb, check, index: String(ModifyIndex) };
}

function tooLargeText(contentLength: number | undefined, limit: number): string {
  const length = contentLength === undefined ? ' ' : `(${contentLength} bytes) `;
  return `Request body${length}too large, max size: ${limit} bytes. See https://www.consul.io/docs/agent/config/config-files#txn_max_req_len.`;
}
