/** Requests to cloud APIs, pagination and response parsing. */

import type { Clock } from '../../../shared/env.ts';

/** The dependencies of the providers. */
export interface Cloud {
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  readonly fetch: (request: Request) => Promise<Answer>;
  /** Overrides the standard mDNS multicast group. */
  readonly multicastDns?: { readonly address: string; readonly port: number };
}

export interface Answer extends Pick<Response, 'ok' | 'status' | 'statusText'> {
  readonly body: AsyncIterable<Uint8Array> | null;
}

/**
 * Resolves with addresses, which include a port only if it is not the pool's default.
 * @param of returns a provider setting, or '' if it is unset
 */
export type FindAgents = (of: (key: string) => string, cloud: Cloud) => Promise<string[]>;

const LIMIT_MS = 10_000;
const MOST_BYTES = 64 * 1024 * 1024;
const MOST_PAGES = 1000;

/** @throws Error `GET https://…: 403 Forbidden: …` */
export async function ask(cloud: Cloud, request: Request, limitMs = LIMIT_MS): Promise<string> {
  const limit = new AbortController();
  const timer = cloud.clock.setTimer(limitMs, () => limit.abort(new Error('request timed out')));
  const { origin, pathname } = new URL(request.url);
  try {
    const response = await cloud.fetch(new Request(request, { signal: limit.signal }));
    const text = await textOf(response);
    if (response.ok) return text;
    const told = ['Code', 'Message'].flatMap((name) => xmlTexts(text, name)).join(': ') || text;
    throw new Error(`${response.status} ${response.statusText}: ${told.slice(0, 500)}`);
  } catch (error) {
    const cause = error instanceof Error && error.cause instanceof Error ? error.cause : error;
    const reason = cause instanceof Error ? cause.message : String(cause);
    throw new Error(`${request.method} ${origin}${pathname}: ${reason}`, { cause: error });
  } finally {
    timer.cancel();
  }
}

export async function askJson(cloud: Cloud, url: string, init?: RequestInit): Promise<unknown> {
  return JSON.parse(await ask(cloud, new Request(url, init)));
}

/** A URL-encoded POST for OAuth token endpoints. */
export function form(fields: Readonly<Record<string, string>>): RequestInit {
  return { method: 'POST', body: new URLSearchParams(fields) };
}

/** Returns the value at a key path, or undefined. */
export function at(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce<unknown>(
    (inner, key) => (typeof inner === 'object' && inner !== null ? Reflect.get(inner, key) : undefined),
    value,
  );
}

export function textAt(value: unknown, ...path: readonly string[]): string {
  const found = at(value, ...path);
  return typeof found === 'string' ? found : '';
}

export function listAt(value: unknown, ...path: readonly string[]): unknown[] {
  const found = at(value, ...path);
  return Array.isArray(found) ? found : [];
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', apos: "'" };

/** Returns the contents of all text-only XML elements with this name. */
export function xmlTexts(xml: string, name: string): string[] {
  return Array.from(xml.matchAll(new RegExp(`<${name}>([^<]+)</`, 'g')), ([, text = '']) =>
    text.replace(/&(?:#(\d+)|#x([\da-f]+)|(\w+));/gi, (entity, decimal, hex, known) =>
      known === undefined
        ? String.fromCodePoint(decimal === undefined ? parseInt(hex, 16) : Number(decimal))
        : (ENTITIES[known] ?? entity),
    ),
  );
}

/**
 * Fetches all pages.
 * @param askFor fetches a page by its continuation token, which is '' for the first
 * @param next extracts the next token from a page, or '' from the last
 */
export async function everyPage<T>(
  askFor: (next: string) => Promise<T>,
  next: (page: T) => string,
): Promise<T[]> {
  const pages: T[] = [];
  for (let token = ''; pages.length < MOST_PAGES; ) {
    const page = await askFor(token);
    pages.push(page);
    token = next(page);
    if (token === '') return pages;
  }
  throw new Error(`more than ${MOST_PAGES} pages`);
}

async function textOf({ body }: Answer): Promise<string> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of body ?? []) {
    bytes += chunk.length;
    if (bytes > MOST_BYTES) throw new Error(`response exceeds ${MOST_BYTES} bytes`);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}
