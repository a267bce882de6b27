/**
 * Combines the reads of one Workers invocation into batches, which take one subrequest and one connection each.
 * All reads must have the same headers.
 */

import { Cancellation } from '../../shared/async/cancellation.ts';
import { type Clock, sleep } from '../../shared/env.ts';
import { ConsulError } from '../../shared/errors.ts';
import { collect } from '../../shared/http/body.ts';
import {
  BATCH_PATH,
  type BatchResult,
  isBatchable,
  MAX_BATCH_BYTES,
  MAX_BATCH_READS,
} from '../../shared/model/read-batch.ts';
import { headerOf, isRecord, jsonOf, type UpstreamResponse } from '../http/message.ts';
import { splitTarget, withoutQuery } from '../http/target.ts';
import { type Dispatch, type PoolRequest, redirected, withoutWait } from './request.ts';

interface Read {
  readonly request: PoolRequest;
  /** The `path` parameter that names this read in a batch. */
  readonly parameter: string;
  /** When its wait ends, on the monotonic clock; 0 if it does not block. */
  readonly dueMs: number;
  readonly resolve: (response: UpstreamResponse | Promise<UpstreamResponse>) => void;
  readonly reject: (error: unknown) => void;
}

/** The unanswered reads with one query string. Invariant: while a group exists, one `serve` loop runs for it. */
interface Group {
  readonly query: string;
  readonly reads: Set<Read>;
  /** Cancels the blocking batch in flight, if any. */
  interrupt: () => void;
  /** When a batch last gave every read the time to respond. */
  confirmedMs: number;
}

/** Lets the reads that a batch has answered be renewed in time for the next one. */
const GATHER_MS = 20;
/**
 * A blocking batch ends with its first response, so a read that changes constantly could hide a slower one. If no batch
 * has lasted `QUIET_MS` for `SWEEP_MS`, the next one does not block, and so includes every response.
 */
const QUIET_MS = 1000;
const SWEEP_MS = 5000;
/** Cloudflare limits a URL to 16 KB. */
const MAX_QUERY_LENGTH = 15_000;
const MAX_INDEX_LENGTH = '&index='.length + 16;
/** Escaping can double the bodies, and each has headers. */
const MAX_RESPONSE_BYTES = 3 * MAX_BATCH_BYTES;
const NOOP = (): void => undefined;

/** @param next takes the batches, and single reads where the agents have no batch endpoint */
export function batchReads(next: Dispatch, clock: Clock): Dispatch {
  const groups = new Map<string, Group>();
  let isSupported = true;

  const deliver = (group: Group, reads: readonly Read[], response: UpstreamResponse): void => {
    const isTransient = response.status >= 500 || response.status === 429;
    const results = isTransient ? reads.map(() => response) : resultsOf(response, reads.length);
    isSupported &&= results !== undefined;
    for (const [i, read] of reads.entries()) {
      const result = results?.[i];
      if (result === undefined || keepsWaiting(read, result, clock.monotonicMs())) continue;
      if (group.reads.delete(read))
        read.resolve(result.status === 413 ? next(withoutWait(read.request)) : result);
    }
  };
  const sendBatch = async (group: Group): Promise<void> => {
    const startMs = clock.monotonicMs();
    const isSweep = startMs - group.confirmedMs >= SWEEP_MS;
    const due = [...group.reads].filter(({ dueMs }) => isSweep || dueMs <= startMs);
    const blocks = due.length === 0;
    const reads = blocks ? [...group.reads] : due;
    const [first] = reads;
    if (first === undefined) return;
    const cancel = new Cancellation();
    if (blocks) group.interrupt = () => cancel.cancel();
    const target = batchTarget(group.query, reads, blocks ? startMs : undefined);
    const batch = redirected(first.request, target);
    // The headers that would reveal a server without a leader are inside the body.
    const kind = { ...batch.kind, prefer: { kind: 'leader' } } as const;
    try {
      deliver(group, reads, await buffered(await next({ ...batch, kind, cancel })));
    } catch (error) {
      if (!cancel.isCancelled) for (const read of reads) if (group.reads.delete(read)) read.reject(error);
    }
    group.interrupt = NOOP;
    const endMs = clock.monotonicMs();
    if (isSweep || (blocks && endMs - startMs >= QUIET_MS)) group.confirmedMs = endMs;
  };
  const serve = async (group: Group): Promise<void> => {
    while (group.reads.size > 0 && isSupported) {
      await sleep(clock, GATHER_MS);
      await sendBatch(group);
    }
    groups.delete(group.query);
    for (const { request, resolve } of group.reads) resolve(next(request));
  };

  return (request) => {
    const { target, kind, cancel } = request;
    const [path = ''] = target.split('?', 1);
    const { query } = splitTarget(withoutQuery(target, 'index', 'wait'));
    const parameter = `path=${encodeURIComponent(path).replaceAll('%2F', '/')}`;
    const group = groups.get(query) ?? {
      query,
      reads: new Set(),
      interrupt: NOOP,
      confirmedMs: clock.monotonicMs(),
    };
    if (!isSupported || !isBatchable(path) || !hasRoom(group, parameter)) return next(request);
    return new Promise((resolve, reject) => {
      const dueMs = kind.blocking === undefined ? 0 : clock.monotonicMs() + kind.blocking.waitMs;
      const read = { request, parameter, dueMs, resolve, reject };
      group.reads.add(read);
      group.interrupt();
      cancel.add(() => {
        if (!group.reads.delete(read)) return;
        reject(new ConsulError('shutting-down', 503, 'The client disconnected.'));
        group.interrupt();
      });
      if (groups.has(query)) return;
      groups.set(query, group);
      void serve(group);
    });
  };
}

function keepsWaiting({ request, dueMs }: Read, { headers }: UpstreamResponse, nowMs: number): boolean {
  return nowMs < dueMs && headerOf(headers, 'x-consul-index') === request.kind.blocking?.seen;
}

function hasRoom({ query, reads }: Group, parameter: string): boolean {
  let length = query.length + parameter.length + MAX_INDEX_LENGTH;
  for (const read of reads) length += read.parameter.length + MAX_INDEX_LENGTH;
  return reads.size < MAX_BATCH_READS && length <= MAX_QUERY_LENGTH;
}

/**
 * A blocking batch waits until the last read is due. The batch after it then renews all reads together, instead of
 * one subrequest for each.
 *
 * @param nowMs undefined if the batch must not block
 */
function batchTarget(query: string, reads: readonly Read[], nowMs: number | undefined): string {
  const pairs = [query, ...reads.map(({ parameter }) => parameter)];
  if (nowMs !== undefined) {
    pairs.push(...reads.map(({ request }) => `index=${request.kind.blocking?.seen}`));
    pairs.push(`wait=${Math.ceil(Math.max(...reads.map(({ dueMs }) => dueMs)) - nowMs)}ms`);
  }
  return `${BATCH_PATH}?${pairs.filter((pair) => pair !== '').join('&')}`;
}

async function buffered(response: UpstreamResponse): Promise<UpstreamResponse> {
  const body = await collect(response.body, MAX_RESPONSE_BYTES);
  if (body instanceof Uint8Array) return { ...response, body };
  await body.cancel();
  throw new ConsulError('too-large', 502, "The agent's response to a batch of reads is too large.");
}

/** @returns undefined if the response is not a batch's; an element is undefined for a read that still waits */
function resultsOf(response: UpstreamResponse, count: number): (UpstreamResponse | undefined)[] | undefined {
  const parsed = response.status === 200 ? jsonOf(response) : undefined;
  if (!Array.isArray(parsed) || parsed.length !== count || !parsed.every(isResult)) return undefined;
  return parsed.map(({ Status: status, Headers: headers = [], Body }) =>
    status === 0 ? undefined : { status, headers, body: new TextEncoder().encode(Body) },
  );
}

/** Agents are trusted to follow the API schema beyond this. */
function isResult(value: unknown): value is BatchResult {
  return isRecord(value) && typeof value.Status === 'number';
}
