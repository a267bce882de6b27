/** Requests to cloud APIs, pagination and response parsing. */

import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { type OutboundRequest, sendRequest, successText } from '../../lib/http-client.ts';

/** The dependencies of the providers. */
export interface Cloud {
  readonly env: NodeJS.ProcessEnv;
  readonly clock: Clock;
  /** Replaces the HTTP client in tests. */
  readonly send?: typeof sendRequest;
  /** Overrides the standard mDNS multicast group. */
  readonly multicastDns?: { readonly address: string; readonly port: number };
  /** Overrides the system's DNS servers, as `ip:port`. */
  readonly nameServers?: readonly string[];
}

/**
 * Resolves with addresses, which include a port only if it is not the pool's default.
 * @param of returns a provider setting, or '' if it is unset
 */
export type FindAgents = (of: (key: string) => string, cloud: Cloud) => Promise<string[]>;

const MAX_RESPONSE_BYTES = 64 * 1024 * 1024;
const MAX_PAGES = 1000;

/** @throws Error `GET https://…: 403 Forbidden: …` */
export async function fetchText(cloud: Cloud, url: string, request: OutboundRequest = {}): Promise<string> {
  const { clock, send = sendRequest } = cloud;
  const { origin, pathname } = new URL(url);
  try {
    return successText(
      await send(url, { maxBytes: MAX_RESPONSE_BYTES, clock, ...request }),
      (body) => ['Code', 'Message'].flatMap((name) => xmlTexts(body, name)).join(': ') || body,
    );
  } catch (cause) {
    throw new Error(`${request.method ?? 'GET'} ${origin}${pathname}: ${messageOf(cause)}`, { cause });
  }
}

export async function fetchJson(cloud: Cloud, url: string, request?: OutboundRequest): Promise<unknown> {
  return JSON.parse(await fetchText(cloud, url, request));
}

/** A URL-encoded POST for OAuth token endpoints. */
export function form(fields: Readonly<Record<string, string>>): OutboundRequest {
  const headers = { 'content-type': 'application/x-www-form-urlencoded' };
  return { method: 'POST', headers, body: String(new URLSearchParams(fields)) };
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
 * @param fetchPage fetches a page by its continuation token, which is '' for the first
 * @param next extracts the next token from a page, or '' from the last
 */
export async function fetchAllPages<T>(
  fetchPage: (next: string) => Promise<T>,
  next: (page: T) => string,
): Promise<T[]> {
  const pages: T[] = [];
  for (let token = ''; pages.length < MAX_PAGES;) {
    const page = await fetchPage(token);
    pages.push(page);
    token = next(page);
    if (token === '') return pages;
  }
  throw new Error(`more than ${MAX_PAGES} pages`);
}
