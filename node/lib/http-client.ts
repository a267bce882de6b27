/** The HTTP client for external services: cloud APIs, S3, identity providers and inventories. */

import { isIP } from 'node:net';
import type { ConnectionOptions } from 'node:tls';
import type * as Undici from 'undici';
import { type Clock, realEnv } from '../../shared/env.ts';
import { trustSystem } from '../../shared/node/system-trust.ts';
import { STATUS_CODES } from './builtin-http.ts';
import { proxyFor } from './proxy.ts';
import { readText } from './response-body.ts';

export interface OutboundRequest {
  readonly method?: string;
  /** A list repeats the header. */
  readonly headers?: Readonly<Record<string, string | string[]>>;
  readonly body?: string | Uint8Array | Blob | undefined;
  /** PEM. Without `ca`, the system's CAs are trusted. */
  readonly tls?: {
    readonly ca?: string | undefined;
    readonly cert?: string | undefined;
    readonly key?: string | undefined;
    /** The name or IP address to expect in the certificate, instead of the URL's host. */
    readonly serverName?: string | undefined;
    readonly rejectUnauthorized?: boolean;
  };
  /** Covers all redirects and the response body. Defaults to 10 s. */
  readonly timeoutMs?: number;
  /** Limit on the response body. Defaults to 1 MiB. */
  readonly maxBytes?: number;
  /** Bypasses any proxy, as metadata services require. */
  readonly isDirect?: boolean;
  /** Overrides the proxy variables. */
  readonly proxy?: URL | undefined;
  readonly clock?: Clock;
}

export interface OutboundResponse {
  readonly status: number;
  /** Names are in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly text: string;
}

const TIMEOUT_MS = 10_000;
const MAX_BYTES = 1024 * 1024;
const MAX_REDIRECTS = 10;
/** Node abandons an address after this time if the name has another. It must outlast a repeated SYN. */
const ATTEMPT_TIMEOUT_MS = 2000;

/** Sends a request and follows safe redirects. @returns the final response, whatever its status */
export function sendRequest(url: string, options: OutboundRequest = {}): Promise<OutboundResponse> {
  const { maxBytes = MAX_BYTES } = options;
  return followRequest(url, options, async ({ body, ...head }, { host }) => ({
    ...head,
    text: await readText(body, maxBytes, host),
  }));
}

/**
 * Like `sendRequest`, but `consume` reads the final response.
 *
 * @param consume also gets the final URL, and whether a redirect to another origin has dropped the headers
 */
export async function followRequest<T>(
  url: string,
  options: Omit<OutboundRequest, 'maxBytes'>,
  consume: (response: StreamedResponse, url: URL, hasLeftOrigin: boolean) => Promise<T>,
): Promise<T> {
  const { clock = realEnv.clock, method = 'GET', timeoutMs = TIMEOUT_MS } = options;
  // Loading the library does not count towards the timeout.
  await loadUndici();
  let target = new URL(url);
  let hasLeftOrigin = false;
  const credentials = { ...basicAuthorization(target), ...options.headers };
  const deadline = new AbortController();
  const timer = clock.setTimer(timeoutMs, () =>
    deadline.abort(new Error(`${target.host} did not respond within ${timeoutMs / 1000} s`)),
  );
  try {
    for (let redirects = 0; redirects <= MAX_REDIRECTS; redirects++) {
      // Services put credentials in headers of many names.
      const headers: Record<string, string | string[]> = hasLeftOrigin ? {} : credentials;
      const outcome: URL | { result: T } = await streamRequest(
        target,
        { ...options, headers },
        deadline.signal,
        async (response) =>
          redirectTarget(target, method, response) ?? {
            result: await consume(response, target, hasLeftOrigin),
          },
      );
      if ('result' in outcome) return outcome.result;
      hasLeftOrigin ||= outcome.origin !== target.origin;
      target = outcome;
    }
    throw new Error(`stopped after ${MAX_REDIRECTS} redirects`);
  } finally {
    timer.cancel();
  }
}

/** @throws Error `404 Not Found: DETAIL` unless the status is 2xx */
export function successText({ status, text }: OutboundResponse, detailOf = (body: string) => body): string {
  if (status >= 200 && status < 300) return text;
  throw new Error(`${status} ${STATUS_CODES[status] ?? ''}: ${detailOf(text).slice(0, 500)}`);
}

/** @returns the parsed body of a 2xx response */
export async function fetchJson(url: string, options: OutboundRequest = {}): Promise<unknown> {
  const headers = { accept: 'application/json', ...options.headers };
  const text = successText(await sendRequest(url, { ...options, headers }));
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new Error(`${new URL(url).host} did not return JSON`, { cause });
  }
}

export function basicAuthorization({ username, password }: URL): Record<string, string> {
  if (username + password === '') return {};
  return {
    authorization: `Basic ${Buffer.from(decodeURIComponent(`${username}:${password}`)).toString('base64')}`,
  };
}

export interface StreamedResponse extends Omit<OutboundResponse, 'text'> {
  readonly body: AsyncIterable<Uint8Array>;
}

/**
 * Sends a request, follows no redirect, and keeps the connection open while `consume` reads the response. Requests
 * are rare and differ in their TLS settings, so each has its own connection.
 */
export async function streamRequest<T>(
  url: URL,
  options: Omit<OutboundRequest, 'timeoutMs' | 'maxBytes' | 'clock'>,
  signal: AbortSignal,
  consume: (response: StreamedResponse) => Promise<T>,
): Promise<T> {
  const { method = 'GET' } = options;
  const undici = await loadUndici();
  const dispatcher = dispatcherFor(undici, url, options);
  // Destroying the dispatcher also ends a request that is still connecting; aborting it would not.
  const destroy = () => dispatcher.destroy(null, () => undefined);
  signal.addEventListener('abort', destroy);
  try {
    const response = await undici.request(url, {
      method,
      headers: { 'user-agent': 'proconsul', ...options.headers },
      // undici streams a Blob with its length, although its types omit that.
      body: (options.body ?? null) as string | Uint8Array | null,
      dispatcher,
      signal,
      headersTimeout: 0,
    });
    const headers = Object.entries(response.headers).map(([name, value]) => [name, String(value)]);
    return await consume({
      status: response.statusCode,
      headers: Object.fromEntries(headers),
      body: response.body,
    });
  } catch (error) {
    signal.throwIfAborted();
    // A host with several addresses fails with an AggregateError that has no message.
    throw error instanceof AggregateError ? error.errors[0] : error;
  } finally {
    signal.removeEventListener('abort', destroy);
    destroy();
  }
}

/** Loaded on first use, because most agents never call an external service. */
function loadUndici(): Promise<typeof Undici> {
  return import('undici');
}

function dispatcherFor(
  { Agent, ProxyAgent }: typeof Undici,
  url: URL,
  { tls: { serverName, ...tls } = {}, isDirect, proxy: chosen }: OutboundRequest,
): Undici.Dispatcher {
  const proxy = isDirect ? undefined : (chosen ?? proxyFor(url, process.env));
  if ((url.protocol === 'https:' && tls.ca === undefined) || proxy?.protocol === 'https:') trustSystem();
  const connect = { ...tls, ...expectingName(serverName), allowPartialTrustChain: true, allowH2: false };
  if (proxy === undefined)
    return new Agent({ connect: { ...connect, autoSelectFamilyAttemptTimeout: ATTEMPT_TIMEOUT_MS } });
  return new ProxyAgent({ uri: proxy.href, requestTls: connect, proxyTunnel: false });
}

/** SNI cannot carry an IP address. */
function expectingName(
  name: string | undefined,
): Pick<ConnectionOptions, 'servername' | 'checkServerIdentity'> {
  if (name === undefined) return {};
  const { checkServerIdentity } = process.getBuiltinModule('node:tls');
  return {
    ...(isIP(name) === 0 && { servername: name }),
    checkServerIdentity: (_host, certificate) => checkServerIdentity(name, certificate),
  };
}

/**
 * A write is never turned into a GET, whose success would hide a lost upload, and its body never goes to
 * another origin.
 */
function redirectTarget(from: URL, method: string, { status, headers }: StreamedResponse): URL | undefined {
  if (![301, 302, 303, 307, 308].includes(status) || headers.location === undefined) return undefined;
  const to = new URL(headers.location, from);
  if (from.protocol === 'https:' && to.protocol !== 'https:')
    throw new Error(`refused a redirect from HTTPS to ${to.origin}`);
  return method === 'GET' || (status >= 307 && to.origin === from.origin) ? to : undefined;
}
