/** Asking the API of a cloud, and taking from its answers what is needed of them. */

import type { Clock } from '../../../shared/env.ts';

/** Where answers come from. */
export interface Cloud {
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  readonly fetch: (request: Request) => Promise<Answer>;
  /** The group of multicast DNS, if it isn't the usual one. */
  readonly multicastDns?: { readonly address: string; readonly port: number };
}

export interface Answer extends Pick<Response, 'ok' | 'status' | 'statusText'> {
  readonly body: AsyncIterable<Uint8Array> | null;
}

/**
 * Resolves with addresses, each with a port where it isn't the pool's own.
 * @param of what the configuration says, by key; '' for nothing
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

/** A form, as OAuth wants it. */
export function form(fields: Readonly<Record<string, string>>): RequestInit {
  return { method: 'POST', body: new URLSearchParams(fields) };
}

/** The value at a path of keys, if it is there. */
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

/** What stands in each element of a name in XML, where that is text alone. */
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
 * Asks for page after page.
 * @param askFor gets what the page before says of the next; '' at first
 * @param next   takes that from a page; '' for the last one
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
