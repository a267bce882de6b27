/** Sends a workload request and classifies its outcome as completed, failed or indeterminate. */

import { Agent, request } from 'undici';
import { operatorHeaders } from '../../launch/programs.ts';
import { deadline } from '../timing.ts';

export type Outcome =
  | { readonly kind: 'answered'; readonly status: number; readonly text: string; readonly index: number }
  /** The request definitely had no effect. */
  | { readonly kind: 'failed'; readonly reason: string }
  /** The request may have been applied, or may still be. */
  | { readonly kind: 'unknown'; readonly reason: string };

export interface Exchange {
  readonly method: 'GET' | 'PUT' | 'DELETE';
  readonly path: string;
  /** Alternating names and values. */
  readonly headers?: readonly string[];
  readonly body?: string;
  readonly timeoutMs: number;
  readonly signal?: AbortSignal;
}

/** Connection errors, which guarantee that nothing was sent. */
const NOT_CONNECTED = new Set([
  'ECONNREFUSED',
  'EHOSTUNREACH',
  'ENETUNREACH',
  'UND_ERR_CONNECT_TIMEOUT',
  'EADDRNOTAVAIL',
]);
/** Errors from a server that proposed nothing, or from a gateway that reached no server. */
const NOT_PROPOSED =
  /^(?:rpc error (?:making call|getting client): )?No cluster leader$|Nothing was changed\./;
const CONNECT_TIMEOUT_MS = 1500;

export class Connections implements Disposable {
  readonly #agent = new Agent({ connections: 64, connect: { timeout: CONNECT_TIMEOUT_MS } });

  /** Never throws. A 5xx response is indeterminate unless its message rules out an effect. */
  async send(base: string, exchange: Exchange): Promise<Outcome> {
    const { method, path, body, timeoutMs, signal } = exchange;
    const limit = deadline(timeoutMs);
    try {
      const response = await request(`${base}${path}`, {
        method,
        headers: [...Object.entries(operatorHeaders()).flat(), ...(exchange.headers ?? [])],
        dispatcher: this.#agent,
        signal: signal === undefined ? limit : AbortSignal.any([limit, signal]),
        ...(body === undefined ? {} : { body }),
      });
      const text = await response.body.text();
      const { statusCode: status, headers } = response;
      if (status === 429 || (status >= 500 && NOT_PROPOSED.test(text.trim())))
        return { kind: 'failed', reason: `${status} ${text.trim()}` };
      if (status >= 500 && !isRefusal(text)) return { kind: 'unknown', reason: `${status} ${text.trim()}` };
      return { kind: 'answered', status, text, index: Number(headers['x-consul-index'] ?? 0) };
    } catch (error) {
      const code = codeOf(error);
      return { kind: NOT_CONNECTED.has(code) ? 'failed' : 'unknown', reason: code };
    }
  }

  [Symbol.dispose](): void {
    void this.#agent.destroy();
  }
}

/** Whether a 500 is a rejection by the state machine, which is a definite result. */
function isRefusal(text: string): boolean {
  return text.includes('invalid session');
}

function codeOf(error: unknown): string {
  for (let each = error; each instanceof Error; each = each.cause) {
    if ('code' in each && typeof each.code === 'string') return each.code;
  }
  return error instanceof Error ? error.name : String(error);
}
