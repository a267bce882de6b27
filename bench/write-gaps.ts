/** Continuous writers that measure errors and write unavailability during a leader failure. */

import http from 'node:http';

export interface WriteGaps {
  readonly acknowledged: number;
  /** The number of non-200 responses, connection errors and timeouts. */
  readonly errors: number;
  /** The first few distinct error messages, with counts. */
  readonly reasons: readonly string[];
  /** The longest time between two consecutive acknowledged writes. */
  readonly longestGapMs: number;
}

export interface WritersOptions {
  readonly url: URL;
  readonly writers: number;
  readonly timeoutMs: number;
}

/** Backoff after a failed write. */
const PAUSE_AFTER_ERROR_MS = 20;
const MAX_REASONS = 3;

export interface Writers {
  acknowledged(): number;
  stop(): Promise<WriteGaps>;
}

/** Each writer has its own connection and key. */
export function startWriters({ url, writers, timeoutMs }: WritersOptions): Writers {
  const agent = new http.Agent({ keepAlive: true, maxSockets: writers });
  const counts = { acknowledged: 0, errors: 0, longestGapMs: 0, lastMs: performance.now() };
  const reasons = new Map<string, number>();
  let isOver = false;
  const acknowledge = () => {
    const now = performance.now();
    counts.acknowledged++;
    counts.longestGapMs = Math.max(counts.longestGapMs, now - counts.lastMs);
    counts.lastMs = now;
  };
  const write = async (writer: number): Promise<void> => {
    for (let turn = 0; !isOver; turn++) {
      const failure = await put(agent, new URL(`/v1/kv/gaps/${writer}`, url), String(turn), timeoutMs);
      if (failure === undefined) {
        acknowledge();
        continue;
      }
      counts.errors++;
      if (reasons.size < MAX_REASONS || reasons.has(failure))
        reasons.set(failure, (reasons.get(failure) ?? 0) + 1);
      await new Promise((resolve) => setTimeout(resolve, PAUSE_AFTER_ERROR_MS));
    }
  };
  const running = Array.from({ length: writers }, (_, writer) => write(writer));
  return {
    acknowledged: () => counts.acknowledged,
    async stop() {
      isOver = true;
      // A gap that is still open when the writers stop counts as well.
      const openMs = performance.now() - counts.lastMs;
      await Promise.all(running);
      agent.destroy();
      const { acknowledged, errors } = counts;
      const longestGapMs = Math.max(counts.longestGapMs, openMs);
      return {
        acknowledged,
        errors,
        longestGapMs,
        reasons: [...reasons].map(([text, n]) => `${n} × ${text}`),
      };
    },
  };
}

/** @returns an error message, or undefined on success */
function put(agent: http.Agent, url: URL, value: string, timeoutMs: number): Promise<string | undefined> {
  return new Promise((resolve) => {
    const headers = { 'Content-Length': value.length };
    const request = http.request(url, { method: 'PUT', agent, headers }, (response) => {
      let text = '';
      response.setEncoding('latin1');
      response.on('data', (part: string) => {
        text += part;
      });
      response.on('end', () => {
        clearTimeout(limit);
        resolve(
          response.statusCode === 200 ? undefined : `${response.statusCode} ${text.trim().slice(0, 60)}`,
        );
      });
    });
    const limit = setTimeout(
      () => request.destroy(new Error(`no response within ${timeoutMs} ms`)),
      timeoutMs,
    );
    request.on('error', (error) => {
      clearTimeout(limit);
      resolve(error.message);
    });
    request.end(value);
  });
}
