/** Reads one key continuously and records the maximum latency. */

import net from 'node:net';
import { monitorEventLoopDelay } from 'node:perf_hooks';
import { httpRequestBytes } from './http-load.ts';

const PAUSE_MS = 2;
const NS_PER_MS = 1e6;

/** Sends one request at a time on one connection. This process's own event-loop delay is subtracted. */
export class Probe {
  readonly #socket: net.Socket;
  readonly #request: Buffer;
  readonly #ownDelay = monitorEventLoopDelay({ resolution: 1 });
  #longestMs = 0;
  #isStopped = false;
  #sentAt = 0;
  #failure: string | undefined;

  constructor(url: URL) {
    this.#request = httpRequestBytes('GET', url, '/v1/kv/probe?stale');
    this.#ownDelay.enable();
    this.#socket = net.connect({ host: url.hostname, port: Number(url.port), noDelay: true });
    this.#socket.on('connect', () => this.#send());
    this.#socket.on('data', (bytes) => this.#onResponse(bytes.toString()));
    this.#socket.on('error', () => {
      // The server has exited. Earlier measurements remain valid.
    });
  }

  /** Returns the maximum latency and resets it. @throws Error after an error response */
  takeLongestMs(): number {
    if (this.#failure !== undefined) throw new Error(`a probe failed: ${this.#failure}`);
    const longest = this.#longestMs;
    this.#longestMs = 0;
    return longest;
  }

  stop(): void {
    this.#isStopped = true;
    this.#ownDelay.disable();
    this.#socket.destroy();
  }

  #send(): void {
    if (this.#isStopped) return;
    this.#ownDelay.reset();
    this.#sentAt = performance.now();
    this.#socket.write(this.#request);
  }

  #onResponse(response: string): void {
    // The key need not exist.
    if (/^HTTP\/1\.1 (?!200|404)/.test(response)) this.#failure ??= response;
    const ownMs = this.#ownDelay.max / NS_PER_MS;
    const tookMs = performance.now() - this.#sentAt - (Number.isFinite(ownMs) ? ownMs : 0);
    this.#longestMs = Math.max(this.#longestMs, tookMs);
    setTimeout(() => this.#send(), PAUSE_MS);
  }
}
