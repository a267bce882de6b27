/** Streams watch results from blocking queries with retries, and runs handler programs. */

import { decodeJsonResponse } from '../../../../shared/client/transport.ts';
import { formatDurationMs } from '../../../../shared/durations.ts';
import { pause } from '../../../../shared/env.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { renderJson } from '../../../../shared/json.ts';
import type { Logger } from '../../../../shared/log.ts';
import type { ApiClient } from '../../api-client.ts';
import { type ChildSpec, startChild } from '../../child-process.ts';
import type { CliIo } from '../../command.ts';
import type { WatchPlan } from './plans.ts';

const RETRY_MS = 5000;
const MAX_RETRY_MS = 180_000;

export interface WatchResult {
  /** `X-Consul-Index` of the response. */
  readonly index: bigint;
  readonly value: unknown;
}

/**
 * Yields until the caller stops iterating or the user interrupts. Errors are logged and retried with backoff.
 */
export async function* watchResults(
  client: ApiClient,
  { hasUnorderedIndex, path, query = {}, result, type }: WatchPlan,
  { clock, interrupted }: CliIo,
  log: Logger,
): AsyncGenerator<WatchResult> {
  let index: bigint | undefined;
  let shown: string | undefined;
  for (let failures = 0; !interrupted.aborted; ) {
    try {
      const options = { index, signal: interrupted };
      const raw = await client.send({ method: 'GET', path, query, options, accept: [404] });
      failures = 0;
      const response = decodeJsonResponse<unknown>(
        raw.status === 404 ? { ...raw, bytes: new Uint8Array() } : raw,
      );
      // A query blocks only with an index above 0.
      const newIndex = response.index || 1n;
      if (newIndex === index) continue;
      const isRestart = !hasUnorderedIndex && index !== undefined && newIndex < index;
      index = isRestart ? undefined : newIndex;
      const value = result(response.value);
      const rendered = renderJson(value, false);
      if (rendered === shown) continue;
      shown = rendered;
      yield { index: newIndex, value };
    } catch (error) {
      if (interrupted.aborted) return;
      failures++;
      const waitMs = Math.min(RETRY_MS * failures ** 2, MAX_RETRY_MS);
      log.error('Watch errored', { type, error: messageOf(error), retry: formatDurationMs(waitMs) });
      await pause(clock, waitMs, interrupted);
    }
  }
}

/**
 * Runs a handler with the result as a line of JSON on stdin and its index in `CONSUL_INDEX`. Forwards
 * interrupts.
 *
 * @returns the failure message, or undefined on success
 * @throws Error if the program cannot be started
 */
export async function runHandler(
  { index, value }: WatchResult,
  program: Pick<ChildSpec, 'words' | 'isShell' | 'onOutput'>,
  io: CliIo,
): Promise<string | undefined> {
  const input = { text: `${renderJson(value, false)}\n` };
  const child = await startChild({ ...program, env: { CONSUL_INDEX: String(index) }, input }, io);
  const end = () => child.signal(io.interrupted.reason === 'SIGINT' ? 'SIGINT' : 'SIGTERM');
  io.interrupted.addEventListener('abort', end, { once: true });
  return child.ended.finally(() => io.interrupted.removeEventListener('abort', end));
}
