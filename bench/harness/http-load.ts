/**
 * A closed-loop HTTP/1.1 load generator: each connection sends its next request after the previous response
 * completes.
 */

import net from 'node:net';
import tls from 'node:tls';

export interface HttpLoad {
  readonly url: URL;
  readonly connections: number;
  /** Stops sending after this time. Default: unlimited. */
  readonly durationMs?: number;
  /** Stops after this many requests. Default: unlimited. */
  readonly requests?: number;
  /** Returns the bytes of the n-th request. */
  readonly request: (n: number) => Buffer;
}

export interface LoadResult {
  readonly requests: number;
  readonly perSecond: number;
  /** Milliseconds. */
  readonly p50: number;
  readonly p99: number;
}

/** Latencies are counted in buckets of this many milliseconds, up to ten seconds. */
const BUCKET_MS = 0.05;
const BUCKETS = 200_000;

/** @throws Error if a connection fails or a response's status is not 200 */
export async function runHttpLoad(load: HttpLoad): Promise<LoadResult> {
  const histogram = new Uint32Array(BUCKETS);
  const counts: Counts = { sent: 0, done: 0 };
  const started = performance.now();
  const until = started + (load.durationMs ?? Number.POSITIVE_INFINITY);
  await Promise.all(
    Array.from({ length: load.connections }, () => runConnection(load, until, histogram, counts)),
  );
  if (counts.failure !== undefined)
    throw new Error(`a request to ${load.url.host} failed: ${counts.failure}`);
  return summarise(histogram, counts.done, performance.now() - started);
}

interface Counts {
  sent: number;
  done: number;
  /** The first failure, which ends the run. */
  failure?: string;
}

/** All connections share one receive buffer, and responses are parsed in place. */
const RECEIVE_BYTES = 64 * 1024;

function runConnection(load: HttpLoad, until: number, histogram: Uint32Array, counts: Counts): Promise<void> {
  return new Promise((resolve) => {
    const limit = load.requests ?? Number.POSITIVE_INFINITY;
    let sentAt = 0;
    const reader = new ResponseReader();
    const next = (now: number) => {
      if (now >= until || counts.sent >= limit || counts.failure !== undefined) {
        socket.destroy();
        resolve();
        return;
      }
      sentAt = now;
      socket.write(load.request(counts.sent++));
    };
    const receive = (size: number, bytes: Uint8Array): boolean => {
      const status = reader.push(bytes as Buffer, size);
      if (status === undefined) return true;
      const now = performance.now();
      const bucket = Math.min(BUCKETS - 1, Math.floor((now - sentAt) / BUCKET_MS));
      histogram[bucket] = (histogram[bucket] ?? 0) + 1;
      counts.done++;
      if (status !== 200)
        counts.failure ??= `status ${status}\n${(bytes as Buffer).toString('utf8', 0, size)}`;
      next(now);
      return true;
    };
    const isSecure = load.url.protocol === 'https:';
    const options = {
      host: hostOf(load.url),
      port: Number(load.url.port || (isSecure ? 443 : 80)),
      onread: { buffer: received, callback: receive },
    };
    const servername = net.isIP(options.host) === 0 ? options.host : '';
    const socket = isSecure ? tls.connect({ ...options, servername }) : net.connect(options);
    socket.setNoDelay().on(isSecure ? 'secureConnect' : 'connect', () => next(performance.now()));
    socket.on('error', (error) => {
      counts.failure ??= error.message;
    });
    socket.on('end', () => {
      counts.failure ??= 'the server closed the connection';
    });
    socket.on('close', () => resolve());
  });
}

/** Without the brackets of an IPv6 address. */
export function hostOf({ hostname }: URL): string {
  return hostname.replace(/^\[|\]$/g, '');
}

const received = Buffer.allocUnsafeSlow(RECEIVE_BYTES);
const HEAD_END = Buffer.from('\r\n\r\n', 'latin1');
const LAST_CHUNK = '0\r\n\r\n';

/**
 * Finds the end of each response. Invariant: `#need` is the number of missing body bytes, or -1 until the
 * headers are complete; `#head` holds the header bytes received so far.
 */
export class ResponseReader {
  #head = '';
  #need = -1;
  #status = 0;
  #isChunked = false;

  /** @returns the status when the response is complete */
  push(bytes: Buffer, size: number): number | undefined {
    if (this.#isChunked) return this.#endsChunks(bytes, size) ? this.#reset() : undefined;
    if (this.#need < 0) {
      const bodyAt = this.#readHead(bytes, size);
      if (bodyAt === undefined) return undefined;
      if (this.#isChunked) return this.#endsChunks(bytes, size) ? this.#reset() : undefined;
      this.#need -= size - bodyAt;
    } else this.#need -= size;
    return this.#need > 0 ? undefined : this.#reset();
  }

  /** @returns where the body begins in these bytes */
  #readHead(bytes: Buffer, size: number): number | undefined {
    const found = this.#head === '' ? bytes.indexOf(HEAD_END) : -1;
    const earlier = this.#head.length;
    this.#head += bytes.toString('latin1', 0, found >= 0 && found < size ? found + HEAD_END.length : size);
    const end = this.#head.indexOf('\r\n\r\n');
    if (end < 0) return undefined;
    this.#status = Number(this.#head.slice(9, 12));
    const length = /\r\ncontent-length: *(\d+)/i.exec(this.#head)?.[1];
    this.#isChunked = length === undefined;
    this.#need = Number(length ?? -1);
    return end + HEAD_END.length - earlier;
  }

  #endsChunks(bytes: Buffer, size: number): boolean {
    return bytes.toString('latin1', Math.max(0, size - LAST_CHUNK.length), size) === LAST_CHUNK;
  }

  #reset(): number {
    this.#head = '';
    this.#need = -1;
    this.#isChunked = false;
    return this.#status;
  }
}

export function summarise(histogram: Uint32Array, requests: number, elapsedMs: number): LoadResult {
  return {
    requests,
    perSecond: (requests / elapsedMs) * 1000,
    p50: quantile(histogram, requests, 0.5),
    p99: quantile(histogram, requests, 0.99),
  };
}

function quantile(histogram: Uint32Array, total: number, q: number): number {
  let seen = 0;
  for (let i = 0; i < histogram.length; i++) {
    seen += histogram[i] ?? 0;
    if (seen >= total * q) return (i + 1) * BUCKET_MS;
  }
  return Number.NaN;
}

/** Encodes a request with an optional body and ACL token. */
export function httpRequestBytes(method: string, url: URL, path: string, body?: Buffer, token = ''): Buffer {
  const credentials = token === '' ? '' : `X-Consul-Token: ${token}\r\n`;
  const length = body === undefined ? '' : `Content-Length: ${body.length}\r\n`;
  const head = Buffer.from(`${method} ${path} HTTP/1.1\r\nHost: ${url.host}\r\n${credentials}${length}\r\n`);
  return body === undefined ? head : Buffer.concat([head, body]);
}
