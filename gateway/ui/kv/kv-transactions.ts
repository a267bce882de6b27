/** Reaches the keys whose names an agent refuses in a URL, through `/v1/txn`. */

import { type Clock, pause } from '../../../shared/env.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { ApiError, type ApiRequest, type ApiResponse, type CallApi, UNPRINTABLE } from '../api.ts';
import { base64FromBytes } from './kv-value.ts';

const KV_PATH = '/v1/kv/';
/** A transaction cannot block, so this pause stands in for a blocking query. */
const POLL_MS = 2000;

/** Repeats a refused `/v1/kv/` request as a transaction. Only the agent knows what it refuses, so the URL comes first. */
export function withKeyTransactions(call: CallApi, clock: Clock): CallApi {
  const refused = new Set<string>();
  return async (request) => {
    const { path, query, signal } = request;
    if (!path.startsWith(KV_PATH)) return call(request);
    if (!refused.has(path))
      try {
        return await call(request);
      } catch (error) {
        if (!(error instanceof ApiError) || error.message !== UNPRINTABLE) throw error;
        refused.add(path);
      }
    if (query?.index && signal) await pause(clock, POLL_MS, signal, false);
    return transactKey(call, request);
  };
}

/** Sends one of the UI's `/v1/kv/` requests as a transaction, and returns the response that it would have got. */
export async function transactKey(call: CallApi, request: ApiRequest): Promise<ApiResponse> {
  const { body, method = 'GET', path, query = {} } = request;
  const Key = decodeURIComponent(path.slice(KV_PATH.length));
  const isTree = Boolean(query.recurse || query.keys);
  const Verb =
    method === 'GET'
      ? isTree
        ? 'get-tree'
        : 'get'
      : method === 'DELETE'
        ? isTree
          ? 'delete-tree'
          : 'delete-cas'
        : 'cas';
  const value = body && { Value: base64FromBytes(body), Flags: BigInt(String(query.flags)) };
  const response = await call({
    ...request,
    method: 'PUT',
    path: '/v1/txn',
    query: { dc: query.dc, stale: query.stale },
    body: new TextEncoder().encode(renderJson([{ KV: { Verb, Key, Index: query.cas, ...value } }], false)),
    acceptedStatus: 409,
  });
  if (!response.isFound) throw new ApiError(404, 'The agent does not support /v1/txn.');
  const { Errors, Results } = parseUint64Json(response.text) as TransactionResult;
  const problem = Errors?.[0]?.What;
  if (problem !== undefined && !/index is stale$|doesn't exist$/.test(problem))
    throw new ApiError(problem.includes('Permission denied') ? 403 : 400, problem);
  if (method !== 'GET') return { ...response, text: `${problem === undefined}` };
  const entries = Results?.map(({ KV }) => KV) ?? [];
  const childOf = (key: string) => key.slice(0, key.indexOf('/', Key.length) + 1 || undefined);
  const found = query.keys ? [...new Set(entries.map((entry) => childOf(entry.Key)))] : entries;
  return { ...response, isFound: found.length > 0, index: 1, text: renderJson(found, false) };
}

interface TransactionResult {
  readonly Results: readonly { readonly KV: KvEntry }[] | null;
  readonly Errors: readonly { readonly What: string }[] | null;
}
