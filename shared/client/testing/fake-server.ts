/** A fake `fetch` that records requests and returns scripted responses. */

import { turns } from '../../testing/eventually.ts';
import type { SimulatedEnv } from '../../testing/simulated-env.ts';

export interface RecordedRequest {
  readonly method: string;
  /** Path and query, still escaped. */
  readonly target: string;
  readonly headers: Headers;
  readonly body: string;
}

export interface ScriptedResponse {
  readonly status?: number;
  readonly index?: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: unknown;
  /** Never responds. Rejects like `fetch` when the request is aborted. */
  readonly hangs?: boolean;
}

export interface FakeServer {
  readonly requests: RecordedRequest[];
  readonly fetch: typeof fetch;
  /** Replaces the script for the requests that follow. */
  continueWith(...responses: readonly (ScriptedResponse | Error)[]): void;
}

/** Returns the scripted responses in order and repeats the last one. */
export function fakeServer(...responses: readonly (ScriptedResponse | Error)[]): FakeServer {
  const requests: RecordedRequest[] = [];
  let script = [...responses];
  const respond: typeof fetch = async (input, init = {}) => {
    const { pathname, search } = new URL(String(input));
    const { method = 'GET', headers, body, signal } = init;
    requests.push({
      method,
      target: pathname + search,
      headers: new Headers(headers),
      body: await new Response(body ?? null).text(),
    });
    const scripted = (script.length > 1 ? script.shift() : script[0]) ?? {};
    if (scripted instanceof Error) throw scripted;
    if (scripted.hangs === true) return whenAborted(signal);
    const responseHeaders = new Headers({
      'X-Consul-Knownleader': 'true',
      'X-Consul-Lastcontact': '7',
      ...scripted.headers,
    });
    if (scripted.index !== undefined) responseHeaders.set('X-Consul-Index', scripted.index);
    const text = typeof scripted.body === 'string' ? scripted.body : JSON.stringify(scripted.body ?? null);
    return new Response(text, { status: scripted.status ?? 200, headers: responseHeaders });
  };
  return {
    requests,
    fetch: respond,
    continueWith(...next) {
      script = [...next];
    },
  };
}

/** Advances the clock, and lets the requests that each timer starts finish before the next fires. */
export async function elapse({ clock }: SimulatedEnv, ms: number): Promise<void> {
  const endMs = clock.monotonicMs() + ms;
  for (await turns(1); (clock.nextDueMs() ?? Number.POSITIVE_INFINITY) <= endMs; await turns(1))
    clock.fireNext();
  clock.advance(endMs - clock.monotonicMs());
}

function whenAborted(signal: AbortSignal | null | undefined): Promise<Response> {
  return new Promise((_, reject) => {
    if (signal?.aborted === true) reject(signal.reason);
    signal?.addEventListener('abort', () => reject(signal.reason), { once: true });
  });
}
