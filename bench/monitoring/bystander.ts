/** A client that looks up a service on a new connection five times a second, and retries nothing. */

import http from 'node:http';
import https from 'node:https';
import { createSecureContext } from 'node:tls';

const PERIOD_MS = 200;
const TIMEOUT_MS = 5000;

export interface Bystander extends Disposable {
  /** Discards the results of the requests that overlap with `work`. */
  excusing(work: () => Promise<void>): Promise<void>;
  /** Waits for the requests so far, prints their failures, and forgets them. */
  take(): Promise<{ readonly failures: number; readonly p99Ms: number; readonly maxMs: number }>;
}

interface Result {
  readonly tookMs: number;
  readonly failure: string | undefined;
}

/** @param keepAlive reuses connections instead */
export function startBystander(url: URL, token: string, keepAlive = false): Bystander {
  const protocol = url.protocol === 'https:' ? https : http;
  const options = {
    agent: keepAlive && new protocol.Agent({ keepAlive }),
    headers: { 'X-Consul-Token': token },
    secureContext: createSecureContext(),
  };
  const results: Promise<Result | undefined>[] = [];
  let excusedUntilMs = 0;
  const lookUp = async (): Promise<Result | undefined> => {
    const startMs = performance.now();
    const failure = await new Promise<string | undefined>((resolve) => {
      let phase = 'while connecting';
      const fail = (error: Error) => resolve(`${error.message} ${phase}`);
      protocol
        .get(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) }, (response) => {
          const { statusCode } = response.resume().on('error', fail);
          response.on('end', () => resolve(statusCode === 200 ? undefined : `status ${statusCode}`));
        })
        .on('finish', () => {
          phase = 'after the request was sent';
        })
        .on('error', fail);
    });
    return startMs < excusedUntilMs ? undefined : { failure, tookMs: performance.now() - startMs };
  };
  const timer = setInterval(() => results.push(lookUp()), PERIOD_MS);
  return {
    async excusing(work) {
      excusedUntilMs = Number.POSITIVE_INFINITY;
      await work();
      excusedUntilMs = performance.now();
    },
    async take() {
      const counted = (await Promise.all(results.splice(0))).filter((result) => result !== undefined);
      const failures = counted.flatMap(({ failure }) => failure ?? []);
      for (const [text, { length }] of Map.groupBy(failures, String))
        console.error(`  the bystander failed ${length} times: ${text}`);
      const sortedMs = counted.map(({ tookMs }) => tookMs).sort((a, b) => a - b);
      const atRank = (share: number) => sortedMs[Math.ceil(share * sortedMs.length) - 1] ?? 0;
      return { failures: failures.length, p99Ms: atRank(0.99), maxMs: atRank(1) };
    },
    [Symbol.dispose]: () => clearInterval(timer),
  };
}
