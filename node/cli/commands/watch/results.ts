/** Streams watch results from blocking queries with retries, and runs handler programs. */

import type { Backoff } from '../../../../shared/async/backoff.ts';
import { blockingLoop } from '../../../../shared/async/blocking-loop.ts';
import { decodeJsonResponse, type RawResponse } from '../../../../shared/client/transport.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { formatDurationMs } from '../../../../shared/formats/durations.ts';
import { renderJson } from '../../../../shared/formats/json.ts';
import type { Logger } from '../../../../shared/log.ts';
import { retrySystemErrors } from '../../../../shared/node/system-errors.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { type ChildSpec, startChild } from '../../child-process.ts';
import type { WatchPlan } from './plans.ts';

/** Quadratic, as in Consul. */
const BACKOFF: Backoff = { initialMs: 5000, maxMs: 180_000, growth: (retries) => (retries + 1) ** 2 };

/** Reasons for a failed start that pass without a change to the command. */
const TRANSIENT_START_ERRORS = ['EAGAIN', 'EIO', 'EMFILE', 'ENFILE', 'ENOBUFS', 'ENOMEM', 'ETXTBSY'];

export interface WatchResult {
  /** `X-Consul-Index` of the response. */
  readonly index: bigint;
  readonly value: unknown;
}

/**
 * Yields until the caller stops iterating or the user interrupts. Errors are logged and retried with backoff.
 */
export function watchResults(
  client: ApiClient,
  { hasUnorderedIndex, path, query = {}, result, type }: WatchPlan,
  { interrupted: signal }: CliIo,
  log: Logger,
): AsyncGenerator<WatchResult> {
  let lastIndex: bigint | undefined;
  let shown: string | undefined;
  return blockingLoop<RawResponse, bigint, WatchResult>(client.env, {
    signal,
    backoff: BACKOFF,
    keepsAlive: true,
    query: (index) => client.send({ method: 'GET', path, query, options: { index, signal }, accept: [404] }),
    onReply(raw) {
      const response = decodeJsonResponse<unknown>(
        raw.status === 404 ? { ...raw, bytes: new Uint8Array() } : raw,
      );
      // A query blocks only with an index above 0.
      const index = response.index || 1n;
      if (index === lastIndex) return { index };
      const isRestart = !hasUnorderedIndex && lastIndex !== undefined && index < lastIndex;
      lastIndex = isRestart ? undefined : index;
      const value = result(response.value);
      const rendered = renderJson(value, false);
      const isNew = rendered !== shown;
      shown = rendered;
      return { index: lastIndex, item: isNew ? { index, value } : undefined };
    },
    onFailure: (error, delayMs) =>
      log.error('Watch errored', { type, error: messageOf(error), retry: formatDurationMs(delayMs) }),
  });
}

/**
 * Runs a handler with the result as a line of JSON on stdin and its index in `CONSUL_INDEX`. Forwards
 * interrupts. Waits while the system lacks the resources to start it.
 *
 * @returns the failure message, or undefined on success
 * @throws Error if the program cannot be started
 */
export async function runHandler(
  { index, value }: WatchResult,
  program: Pick<ChildSpec, 'words' | 'isShell' | 'onOutput'>,
  io: CliIo,
  log: Logger,
): Promise<string | undefined> {
  const input = { text: `${renderJson(value, false)}\n` };
  const start = () => startChild({ ...program, env: { CONSUL_INDEX: String(index) }, input }, io);
  const child = await retrySystemErrors(start, {
    clock: io.clock,
    signal: io.interrupted,
    codes: TRANSIENT_START_ERRORS,
    onRetry: (error) => log.error('Failed to start watch handler, retrying', { error: messageOf(error) }),
  });
  if (child === undefined) return 'interrupted';
  const end = () => child.signal(io.interrupted.reason === 'SIGINT' ? 'SIGINT' : 'SIGTERM');
  io.interrupted.addEventListener('abort', end, { once: true });
  return child.ended.finally(() => io.interrupted.removeEventListener('abort', end));
}
