/**
 * The documented behaviour of `fetch` on Cloudflare Workers and Bun, none of which Node or workerd has.
 *
 * - https://developers.cloudflare.com/workers/platform/limits/
 * - https://developers.cloudflare.com/cache/concepts/default-cache-behavior/
 * - https://developers.cloudflare.com/workers/runtime-apis/fetch/
 * - https://bun.com/docs/runtime/networking/fetch#simultaneous-connection-limit
 */

import { AsyncLocalStorage } from 'node:async_hooks';
import { onStreamEnd } from '../http/streams.ts';

type Fetch = (url: string, init: RequestInit) => Promise<Response>;

export interface Platform {
  readonly userAgent: string;
  readonly fetch: Fetch;
  /** Runs a request handler, and with it all work that the handler starts. */
  invoke<T>(handler: () => T): T;
  /** Calls of `fetch`, and those of them that had to wait for a connection. */
  readonly counts: { sent: number; queued: number };
}

/**
 * Six subrequests of an invocation may wait for response headers, and further ones queue.
 *
 * @param subrequests per invocation: 50 on the free plan, 10,000 on paid plans
 * @param isTunnel whether the origin is hosted by Cloudflare, where `cache: 'no-store'` promises no bypass
 */
export function workersPlatform(network: Fetch, { subrequests = 50, isTunnel = false } = {}): Platform {
  const counts = { sent: 0, queued: 0 };
  const invocations = new AsyncLocalStorage<{ left: number; readonly connect: Connect }>();
  const cached = edgeCache(network);
  return {
    userAgent: 'Cloudflare-Workers',
    counts,
    invoke: (handler) => invocations.run({ left: subrequests, connect: connections(6, counts) }, handler),
    fetch: async (url, init) => {
      const invocation = invocations.getStore();
      if (invocation === undefined) throw new Error('Disallowed operation called within global scope.');
      if (invocation.left-- <= 0) throw new Error('Too many subrequests by single Worker invocation.');
      const release = await invocation.connect(init.signal);
      return (init.cache === 'no-store' && !isTunnel ? network : cached)(url, init).finally(release);
    },
  };
}

/** A process may have 256 requests open, and further ones queue until one ends. */
export function bunPlatform(network: Fetch, maxRequests = 256): Platform {
  const counts = { sent: 0, queued: 0 };
  const connect = connections(maxRequests, counts);
  return {
    userAgent: 'Bun/1.3.11',
    counts,
    invoke: (handler) => handler(),
    fetch: async (url, init) => {
      const release = await connect(init.signal);
      try {
        const response = await network(url, init);
        if (response.body === null) release();
        return new Response(response.body && onStreamEnd(response.body, release), response);
      } catch (error) {
        release();
        throw error;
      }
    },
  };
}

/** Waits for a connection, and returns the function that releases it. */
type Connect = (signal: AbortSignal | null | undefined) => Promise<() => void>;

function connections(limit: number, counts: Platform['counts']): Connect {
  const waiting = new Set<() => void>();
  let open = 0;
  const release = () => {
    const [next] = waiting;
    if (next === undefined) open--;
    else next();
  };
  return (signal) =>
    new Promise((resolve, reject) => {
      const start = () => {
        waiting.delete(start);
        resolve(release);
      };
      counts.sent++;
      if (open < limit) {
        open++;
        return start();
      }
      counts.queued++;
      waiting.add(start);
      signal?.addEventListener('abort', () => waiting.delete(start) && reject(signal.reason));
    });
}

const CACHED_EXTENSIONS = new Set(
  `7z apk avi avif bin bmp bz2 class css csv dmg doc docx ejs eot eps exe flac gif gz ico iso jar jpeg jpg js mid midi mkv
  mp3 mp4 ogg otf pdf pict pls png ppt pptx ps rar svg svgz swf tar tif tiff ttf webm webp woff woff2 xls xlsx zip zst`.split(
    /\s+/,
  ),
);
const CACHED_STATUSES = new Set([200, 206, 301, 302, 303, 404, 410]);

/** Keyed by URL alone. Nothing expires, because the shortest default TTL is three minutes. */
function edgeCache(origin: Fetch): Fetch {
  const stored = new Map<string, { readonly body: ArrayBuffer; readonly head: Response }>();
  return async (url, init) => {
    const extension = /\.(\w+)$/.exec(new URL(url).pathname)?.[1]?.toLowerCase() ?? '';
    if ((init.method ?? 'GET') !== 'GET' || !CACHED_EXTENSIONS.has(extension)) return origin(url, init);
    const hit = stored.get(url);
    if (hit !== undefined) return new Response(hit.body, hit.head);
    const response = await origin(url, init);
    const { headers, status } = response;
    const isForbidden = /\b(?:private|no-store|no-cache|max-age=0)\b/.test(
      headers.get('cache-control') ?? '',
    );
    if (CACHED_STATUSES.has(status) && !isForbidden && !headers.has('set-cookie'))
      stored.set(url, { body: await response.clone().arrayBuffer(), head: response });
    return response;
  };
}
