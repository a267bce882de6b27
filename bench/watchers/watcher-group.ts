/** A group of blocking queries, each on its own connection. */

import { readFileSync } from 'node:fs';
import net from 'node:net';

export interface WatcherGroupOptions {
  readonly url: URL;
  /** The path to watch, without a query string. */
  readonly path: string;
  /** Gives each watcher its own path. `path` then only supplies the index. */
  readonly pathOf?: (watcher: number) => string;
  /** The status of the response to a change. Default: 200. */
  readonly wakeStatus?: number;
  readonly token?: string;
  readonly watchers: number;
  readonly progress: (line: string) => void;
}

export interface Wake {
  readonly woken: number;
  /** Each woken watcher's latency since the change was sent, ascending. */
  readonly tookMs: Float64Array;
}

/** Connections being opened at a time. */
const OPENING = 100;
/** File descriptors reserved for other uses. */
const SPARE_DESCRIPTORS = 100;
const WOKEN_WITHIN_MS = 30_000;

/** Caps the number of watchers at the process's file descriptor limit. */
export function maxWatchers(wanted: number): number {
  const limit = Number(/Max open files\s+(\d+)/.exec(readFileSync('/proc/self/limits', 'utf8'))?.[1]);
  return Math.min(wanted, limit - SPARE_DESCRIPTORS);
}

/** Invariant: each socket has one request open, except between a wake and `watch`. */
export class WatcherGroup {
  readonly #options: WatcherGroupOptions;
  readonly #sockets: net.Socket[] = [];
  #index = '';
  #changedMs = 0;
  #woken = 0;
  #errors = 0;
  readonly #tookMs: Float64Array;

  constructor(options: WatcherGroupOptions) {
    this.#options = options;
    this.#tookMs = new Float64Array(options.watchers);
  }

  /**
   * Opens the connections and sends the queries. The server may not have processed them when this returns.
   */
  async open(): Promise<void> {
    const { watchers } = this.#options;
    this.#index = await this.#currentIndex();
    for (let opened = 0; opened < watchers; opened += OPENING) {
      const batch = Array.from({ length: Math.min(OPENING, watchers - opened) }, () => this.#connect());
      for (const socket of await Promise.all(batch)) {
        socket.write(this.#request(this.#sockets.length));
        this.#sockets.push(socket);
      }
    }
  }

  /** Sends a change and waits until all are woken. @throws Error if one fails or takes half a minute */
  async wake(change: () => Promise<void>): Promise<Wake> {
    this.#woken = 0;
    this.#errors = 0;
    this.#changedMs = performance.now();
    let isChanged = true;
    const changed = change().catch((error: unknown) => {
      isChanged = false;
      this.#options.progress(`the change failed: ${error instanceof Error ? error.message : String(error)}`);
    });
    const until = this.#changedMs + WOKEN_WITHIN_MS;
    while (isChanged && this.#woken + this.#errors < this.#options.watchers && performance.now() < until)
      await new Promise((resolve) => setTimeout(resolve, 20));
    await changed;
    const failed = this.#options.watchers - this.#woken;
    if (failed > 0) throw new Error(`${failed} watchers received an error or no response`);
    return { woken: this.#woken, tookMs: this.#tookMs.slice(0, this.#woken).sort() };
  }

  /** Sends a new blocking query on every connection. */
  async watch(): Promise<void> {
    this.#index = await this.#currentIndex();
    for (const [i, socket] of this.#sockets.entries()) if (!socket.destroyed) socket.write(this.#request(i));
  }

  close(): void {
    for (const socket of this.#sockets) {
      socket.removeAllListeners('close');
      socket.destroy();
    }
  }

  #request(watcher: number): Buffer {
    const { path, pathOf, token, url } = this.#options;
    const credentials = token === undefined ? '' : `X-Consul-Token: ${token}\r\n`;
    return Buffer.from(
      `GET ${pathOf?.(watcher) ?? path}?index=${this.#index}&wait=10m HTTP/1.1\r\nHost: ${url.host}\r\n${credentials}\r\n`,
      'latin1',
    );
  }

  async #currentIndex(): Promise<string> {
    const { path, token, url } = this.#options;
    const response = await fetch(new URL(path, url), {
      headers: token === undefined ? {} : { 'X-Consul-Token': token },
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${path}: ${response.status} ${text}`);
    return response.headers.get('x-consul-index') ?? '';
  }

  #connect(): Promise<net.Socket> {
    const { url } = this.#options;
    return new Promise((resolve, reject) => {
      const onread = { buffer: received, callback: this.#reader() };
      const socket = net.connect({ host: url.hostname, port: Number(url.port), noDelay: true, onread });
      socket.once('connect', () => resolve(socket));
      socket.on('error', (error) => {
        socket.destroy();
        reject(error);
      });
      socket.on('close', () => this.#errors++);
    });
  }

  /** Counts complete responses with a new index as wake-ups and all others as errors. */
  #reader(): (size: number, bytes: Uint8Array) => boolean {
    let head = '';
    let missing = 0;
    return (size, bytes) => {
      if (missing > 0) missing -= size;
      else {
        head += (bytes as Buffer).toString('latin1', 0, size);
        const end = head.indexOf('\r\n\r\n');
        if (end === -1) return true;
        missing = Number(/content-length: (\d+)/i.exec(head)?.[1]) - (head.length - end - 4);
      }
      if (missing > 0) return true;
      const hasNewIndex =
        head.startsWith(`HTTP/1.1 ${this.#options.wakeStatus ?? 200} `) &&
        !head.includes(`X-Consul-Index: ${this.#index}\r\n`);
      if (hasNewIndex) this.#tookMs[this.#woken++] = performance.now() - this.#changedMs;
      else this.#errors++;
      head = '';
      missing = 0;
      return true;
    };
  }
}

/** All connections share one receive buffer, and responses are parsed in place. */
const received = Buffer.allocUnsafeSlow(64 * 1024);

/** The nearest-rank quantile, or NaN for an empty array. */
export function quantileOf(ascending: Float64Array, q: number): number {
  return ascending[Math.ceil(ascending.length * q) - 1] ?? Number.NaN;
}

/** Resolves once a gateway has this many requests in progress. */
export async function waitingAtGateway(base: URL, count: number, token = ''): Promise<void> {
  const until = performance.now() + 60_000;
  for (let waiting = 0; waiting < count;) {
    if (performance.now() > until) throw new Error(`only ${waiting} of ${count} are waiting`);
    await new Promise((resolve) => setTimeout(resolve, 200));
    const metrics = await (
      await fetch(new URL('/metrics', base), { headers: { 'X-Consul-Token': token } })
    ).text();
    waiting = Number(/proconsul_gateway_in_flight (\d+)/.exec(metrics)?.[1]);
  }
}
