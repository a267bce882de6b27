/** HTTP checks: 2xx passes, 429 warns, everything else is critical. */

import type { ClientRequest, IncomingMessage, RequestOptions } from 'node:http';
import type { BlockList } from 'node:net';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { dialError, dialTimeout, isDialError, transportError } from '../../../shared/go-errors.ts';
import { request } from '../../../shared/node/builtin-http.ts';
import { publicUrl } from '../../../shared/targets/stored.ts';
import { dial, type TlsSettings } from './dial.ts';
import { OutputBuffer } from './output-buffer.ts';
import { startTimeLimit, type TimeLimit } from './time-limit.ts';
import { type CheckProbe, type CheckResult, critical } from './types.ts';

export interface HttpCheckOptions {
  readonly clock: Clock;
  readonly url: string;
  /** '' means GET. */
  readonly method: string;
  /** Each value becomes a header line. `Host` overrides the URL's host. */
  readonly header: Readonly<Record<string, readonly string[]>>;
  readonly body: string;
  /** If false, the redirect response determines the status. */
  readonly followsRedirects: boolean;
  readonly timeoutMs: number;
  readonly outputMaxSize: number;
  readonly tls: TlsSettings;
  readonly denied?: BlockList | undefined;
}

/** The same limit as Go's client. */
const MAX_REDIRECTS = 10;
const SECRET_NAME = /auth|code|cred|jwt|key|pass|pw|secret|session|sig|token|user/i;
/** Generated credentials are at least this long, whatever their parameter is called. */
const MIN_SECRET_LENGTH = 16;

interface Request {
  readonly url: URL;
  /** The URL for the output, which anyone who can read the service sees: as configured or redirected, without secrets. */
  readonly shownUrl: string;
  readonly method: string;
  readonly headers: Readonly<Record<string, string | string[]>>;
  readonly body: string;
}

export function httpCheck(options: HttpCheckOptions): CheckProbe {
  const method = options.method === '' ? 'GET' : options.method;
  const problem = urlProblem(options.url);
  if (problem !== undefined) {
    const text = `${verb(method)} ${JSON.stringify(shownUrl(options.url))}: ${problem}`;
    return () => Promise.resolve(critical(text));
  }
  const first: Request = {
    url: new URL(options.url),
    shownUrl: shownUrl(options.url),
    method,
    headers: requestHeaders(options.header),
    body: options.body,
  };
  return async (signal) => {
    const limit = startTimeLimit(options.clock, options.timeoutMs, signal);
    try {
      return await probe(first, options, limit);
    } finally {
      limit.release();
    }
  };
}

async function probe(first: Request, options: HttpCheckOptions, limit: TimeLimit): Promise<CheckResult> {
  let current = first;
  for (let redirects = 0; ; redirects++) {
    let response: IncomingMessage;
    try {
      response = await send(current, options, limit.signal);
    } catch (error) {
      return critical(failureText(current, error, limit));
    }
    const next = options.followsRedirects ? redirectTarget(current, response) : undefined;
    if (next === undefined) {
      const body = await readBody(response, options.outputMaxSize);
      const reason = `${response.statusCode} ${response.statusMessage ?? ''}`;
      const output = `HTTP ${first.method} ${first.shownUrl}: ${reason} Output: ${body}`;
      return { status: statusOf(response.statusCode ?? 0), output };
    }
    response.destroy();
    if (redirects + 1 >= MAX_REDIRECTS)
      return critical(`${verb(current.method)} ${JSON.stringify(next.shownUrl)}: stopped after 10 redirects`);
    current = next;
  }
}

function statusOf(code: number): CheckResult['status'] {
  if (code >= 200 && code <= 299) return 'passing';
  return code === 429 ? 'warning' : 'critical';
}

function send(
  { url, method, headers, body }: Request,
  { tls, denied }: HttpCheckOptions,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const target = { host: unbracketed(url.hostname), port: portOf(url) };
    const isTls = url.protocol === 'https:';
    const options: RequestOptions = {
      ...target,
      defaultPort: isTls ? 443 : 80,
      path: url.pathname + url.search,
      method,
      headers,
      // A new connection per probe: a reused one would hide that the service stopped accepting.
      createConnection: () => dial({ ...target, denied, tls: isTls ? tls : undefined }),
      signal,
    };
    if (url.username !== '' || url.password !== '')
      options.auth = `${decodeURIComponent(url.username)}:${decodeURIComponent(url.password)}`;
    let outgoing: ClientRequest;
    try {
      outgoing = request(options);
    } catch (error) {
      reject(error);
      return;
    }
    outgoing.once('response', resolve);
    // Keep listening: errors during the body are also emitted here, and the body reader handles them.
    outgoing.on('error', reject);
    // Node sets Content-Length automatically only for methods that usually have a body.
    if (body !== '') outgoing.setHeader('Content-Length', Buffer.byteLength(body));
    outgoing.end(body);
  });
}

/**
 * Returns the body received so far, even after an error or timeout. Only the status code determines the
 * result.
 */
function readBody(response: IncomingMessage, limitBytes: number): Promise<string> {
  return new Promise((resolve) => {
    const output = new OutputBuffer(limitBytes);
    response.on('data', (chunk: Uint8Array) => output.write(chunk));
    response.on('error', () => resolve(output.text()));
    response.once('close', () => resolve(output.text()));
  });
}

/** Builds the request that follows a redirect, by the rules of Go's client. */
function redirectTarget(request: Request, response: IncomingMessage): Request | undefined {
  const code = response.statusCode ?? 0;
  const location = response.headers.location;
  if (location === undefined || !URL.canParse(location, request.url)) return undefined;
  const keepsMethod = code === 307 || code === 308;
  if (!keepsMethod && code !== 301 && code !== 302 && code !== 303) return undefined;
  const url = new URL(location, request.url);
  if (urlProblem(url.href) !== undefined) return undefined;
  const isSimple = request.method === 'GET' || request.method === 'HEAD';
  return {
    url,
    shownUrl: shownUrl(location),
    method: keepsMethod || isSimple ? request.method : 'GET',
    headers: redirectHeaders(request, url),
    body: keepsMethod ? request.body : '',
  };
}

/** Strips credentials on a redirect to another host. */
function redirectHeaders(request: Request, to: URL): Request['headers'] {
  if (to.host === request.url.host) return request.headers;
  const secret = new Set(['authorization', 'cookie', 'www-authenticate', 'host']);
  return Object.fromEntries(
    Object.entries(request.headers).filter(([name]) => !secret.has(name.toLowerCase())),
  );
}

function requestHeaders(header: HttpCheckOptions['header']): Request['headers'] {
  const headers: Record<string, string | string[]> = {};
  const given = new Set<string>();
  for (const [name, values] of Object.entries(header)) {
    if (values.length === 0) continue;
    given.add(name.toLowerCase());
    headers[name] = values.length === 1 ? (values[0] ?? '') : [...values];
  }
  if (!given.has('user-agent')) headers['User-Agent'] = 'Consul Health Check';
  if (!given.has('accept')) headers.Accept = 'text/plain, text/*, */*';
  return headers;
}

function failureText(request: Request, error: unknown, limit: TimeLimit): string {
  const start = `${verb(request.method)} ${JSON.stringify(request.shownUrl)}: `;
  if (limit.isOver())
    return `${start}context deadline exceeded (Client.Timeout exceeded while awaiting headers)`;
  const host = unbracketed(request.url.hostname);
  if (isDialError(error)) return start + dialError('tcp', host, portOf(request.url), error);
  if (errorCode(error) === 'ETIMEDOUT') return start + dialTimeout('tcp', host, portOf(request.url));
  return start + transportError(error);
}

function urlProblem(text: string): string | undefined {
  if (!URL.canParse(text)) {
    const scheme = /^[A-Za-z][A-Za-z0-9+.-]*:/.test(text);
    return scheme ? 'http: no Host in request URL' : 'unsupported protocol scheme ""';
  }
  const { protocol } = new URL(text);
  if (protocol === 'http:' || protocol === 'https:') return undefined;
  return `unsupported protocol scheme ${JSON.stringify(protocol.slice(0, -1))}`;
}

/** Go names the method in errors as `Get`, `Post`. */
function verb(method: string): string {
  return method.charAt(0) + method.slice(1).toLowerCase();
}

function portOf(url: URL): number {
  if (url.port !== '') return Number(url.port);
  return url.protocol === 'https:' ? 443 : 80;
}

function unbracketed(hostname: string): string {
  return hostname.startsWith('[') ? hostname.slice(1, -1) : hostname;
}

function errorCode(error: unknown): unknown {
  return typeof error === 'object' && error !== null ? Reflect.get(error, 'code') : messageOf(error);
}

/** Consul shows the query, which often explains a result. Only the parts that may be credentials are hidden. */
function shownUrl(url: string): string {
  const query = /^(?:\/|https?:\/\/[^/?]*\/)[^?]*\?(.*)/is.exec(url)?.[1];
  // In a malformed URL, the text before an `@` may be the rest of a password.
  if (query === undefined || (!url.startsWith('/') && !URL.canParse(url))) return publicUrl(url);
  const parameters = query.split('&').map((parameter) => {
    const [, name = '', value = ''] = /^([^=]*=)?(.*)/s.exec(parameter) ?? [];
    return SECRET_NAME.test(name) || value.length >= MIN_SECRET_LENGTH ? `${name}<hidden>` : parameter;
  });
  return `${publicUrl(url)}?${parameters.join('&')}`;
}
