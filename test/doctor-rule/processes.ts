/** Applies the doctor rule to real processes, by observing the HTTP requests of the test process. */

import { execFile } from 'node:child_process';
import { subscribe } from 'node:diagnostics_channel';
import { clusterAt } from '../../launch/local-cluster.ts';
import { CURRENT, commandOf } from '../../launch/member.ts';
import { BAD_MINUTE_MS, DoctorRule, requestKind } from './rule.ts';

interface UndiciEvent {
  readonly request: {
    readonly origin: string | URL;
    readonly method: string;
    readonly path: string;
    /** Names and values alternate. */
    readonly headers: readonly string[];
  };
  readonly response?: { readonly statusCode: number };
}

export const doctorRule: DoctorRule = new DoctorRule(() => performance.now());

/**
 * Counts 5xx responses and failed connections of `fetch` and undici. Agents outside the cluster fixture are recognized
 * by an API path or by the request's token, which `doctor` then uses.
 */
export function observeRequests(): void {
  const pending = new WeakMap<object, (isRight: boolean) => void>();
  subscribe('undici:request:create', (event) => {
    const { request } = event as UndiciEvent;
    const url = String(request.origin);
    const token = clusterAt(url)?.token || tokenIn(request.headers);
    if (token !== '' || clusterAt(url) !== undefined || request.path.startsWith('/v1/'))
      pending.set(request, beginRequest(requestKind(request.method, request.path), url, token));
  });
  for (const channel of ['undici:request:headers', 'undici:request:error'])
    subscribe(channel, (event) => {
      const { request, response } = event as UndiciEvent;
      pending.get(request)?.(response !== undefined && response.statusCode < 500);
      pending.delete(request);
    });
}

/** For a scenario that runs outside Vitest. A violation fails the process when it exits. */
export function applyRuleToProgram(): void {
  observeRequests();
  process.on('exit', () => {
    try {
      doctorRule.verify();
    } catch (error) {
      console.error(error);
      process.exitCode = 1;
    }
  });
}

/** For clients that judge their answers, or use DNS. @returns the function that takes the outcome */
export function beginRequest(
  client: string,
  url: string,
  token = clusterAt(url)?.token ?? '',
): (isRight: boolean) => void {
  return doctorRule.begin(`${client} at ${url}`, () => runDoctor(url, token));
}

/** Wraps a probe for `eventually` that tells whether a client in another process has the right answer. */
export function asClient(
  client: string,
  url: string,
  probe: () => boolean | Promise<boolean>,
): () => Promise<boolean> {
  return async () => {
    const end = beginRequest(client, url);
    let isRight = false;
    try {
      isRight = await probe();
      return isRight;
    } finally {
      end(isRight);
    }
  };
}

function tokenIn(headers: readonly string[]): string {
  for (let at = 0; at < headers.length; at += 2)
    if (headers[at]?.toLowerCase() === 'x-consul-token') return headers[at + 1] ?? '';
  return '';
}

function runDoctor(url: string, token: string): Promise<string> {
  const { args, program } = commandOf(CURRENT, 'agent', ['doctor']);
  const env = { ...process.env, CONSUL_HTTP_ADDR: url, CONSUL_HTTP_TOKEN: token };
  return new Promise((resolve) => {
    execFile(program, args, { env, timeout: BAD_MINUTE_MS }, (_, stdout, stderr) => resolve(stdout + stderr));
  });
}
