/** `/v1/kv/:key`. The key is the decoded path after the prefix. */

import { badRequest } from '../../../shared/errors.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { valueBytes } from '../../lib/kv-values.ts';
import type { JsonReply } from '../../rpc/backend.ts';
import { type KvApplyArgs, kvApply, kvGet, kvList, kvListKeys } from '../../rpc/endpoints.ts';
import { KV_READ, serveRead, serveValue } from '../read.ts';
import { booleanReply, NOT_FOUND, type Reply, rawJsonReply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { parseGoUint, requiredPathParameter, withoutNamespaces, write } from './parts.ts';

export const kvHandlers = withoutNamespaces({ kvGet: get, kvPut: put, kvDelete: remove });

function get(request: HttpRequest): Promise<Reply> {
  const { query, rest: key } = request;
  if (query.has('keys')) {
    const separator = query.get('separator') || query.text('seperator');
    const render = key === '' ? rendered : renderedOrMiss;
    return serveRead(request, kvListKeys, { prefix: key, separator }, KV_READ, render);
  }
  if (query.has('recurse')) return serveRead(request, kvList, { prefix: key }, KV_READ, renderedOrMiss);
  requiredPathParameter(request, 'Missing key name');
  if (query.has('raw')) return serveValue(request, kvGet, { key }, KV_READ, rawReply);
  return serveRead(request, kvGet, { key }, KV_READ, renderedOrMiss);
}

/** Prevents browsers from rendering a value as HTML on the agent's origin (CVE-2020-25864). */
const RAW_VALUE_HEADERS = [
  'Content-Type',
  'text/plain',
  'X-Content-Type-Options',
  'nosniff',
  'Content-Security-Policy',
  'sandbox',
];

function rawReply(entries: readonly KvEntry[], headers: readonly string[]): Reply {
  const entry = entries[0];
  if (entry === undefined) return { ...NOT_FOUND, headers };
  return { status: 200, headers: [...RAW_VALUE_HEADERS, ...headers], body: valueBytes(entry) };
}

function rendered(reply: JsonReply, headers: readonly string[]): Reply {
  return rawJsonReply(reply.body, headers);
}

function renderedOrMiss(reply: JsonReply, headers: readonly string[]): Reply {
  return reply.isEmpty ? { ...NOT_FOUND, headers } : rawJsonReply(reply.body, headers);
}

async function put(request: HttpRequest): Promise<Reply> {
  const key = requiredPathParameter(request, 'Missing key name');
  const plan = putPlan(request);
  const limit = request.context.config.kvMaxValueSize;
  const value = await request.body(limit, (contentLength) => tooLargeText(contentLength, limit));
  return await apply(request, { ...plan, key, value });
}

async function remove(request: HttpRequest): Promise<Reply> {
  const { query, rest: key } = request;
  if (query.has('recurse')) {
    refuseConflicts(request, ['recurse', 'cas']);
    return apply(request, { ...DEFAULT_ARGS, verb: 'delete-tree', key });
  }
  if (key === '') throw badRequest('Missing key name');
  const cas = query.get('cas');
  if (cas === undefined) return apply(request, { ...DEFAULT_ARGS, verb: 'delete', key });
  return apply(request, { ...DEFAULT_ARGS, verb: 'delete-cas', key, index: parseGoUint(cas) });
}

const DEFAULT_ARGS: KvApplyArgs = {
  verb: 'set',
  key: '',
  value: new Uint8Array(0),
  flags: 0,
  index: 0,
  session: '',
};

async function apply(request: HttpRequest, args: KvApplyArgs): Promise<Reply> {
  return booleanReply(await write(request, kvApply, args), request.isPretty);
}

function putPlan(request: HttpRequest): KvApplyArgs {
  if (request.rawQuery === '') return DEFAULT_ARGS;
  refuseConflicts(request, ['cas', 'acquire', 'release']);
  const { query } = request;
  const flags = query.get('flags');
  const plan = { ...DEFAULT_ARGS, flags: flags === undefined ? 0 : parseGoUint(flags) };
  const cas = query.get('cas');
  if (cas !== undefined) return { ...plan, verb: 'cas', index: parseGoUint(cas) };
  const acquire = query.get('acquire');
  if (acquire !== undefined) return { ...plan, verb: 'lock', session: acquire };
  const release = query.get('release');
  if (release !== undefined) return { ...plan, verb: 'unlock', session: release };
  return plan;
}

/** @throws ConsulError 400, quoting the query, if more than one of the parameters is present */
function refuseConflicts(request: HttpRequest, keys: readonly string[]): void {
  if (keys.filter((key) => request.query.has(key)).length > 1)
    throw badRequest(`Conflicting flags: ${request.query.encode()}`);
}

function tooLargeText(contentLength: number | undefined, limit: number): string {
  const length = contentLength === undefined ? ' ' : `(${contentLength} bytes) `;
  return `Request body${length}too large, max size: ${limit} bytes. See https://www.consul.io/docs/agent/config/config-files#kv_max_value_size.`;
}
