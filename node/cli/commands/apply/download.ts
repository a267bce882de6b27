/** Reads an input of `apply` from a URL. Accepts only a response that is certainly the whole list. */

import { existsSync } from 'node:fs';
import { gunzipSync } from 'node:zlib';
import { formatOfName, NETBOX_REMEDY, TOO_LARGE } from '../../../../shared/apply/input.ts';
import type { Clock } from '../../../../shared/env.ts';
import { transportError } from '../../../../shared/formats/go-errors.ts';
import { decodeLoosely } from '../../../../shared/formats/text-encoding.ts';
import { readNamedFile } from '../../../../shared/node/text-file.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { STATUS_CODES } from '../../../lib/builtin-http.ts';
import { followRequest, type StreamedResponse } from '../../../lib/http-client.ts';
import { readBytes } from '../../../lib/response-body.ts';
import { type RepeatedValue, repeatedValues } from './request-values.ts';

export const HEADERS_VARIABLE = 'PROCONSUL_SOURCE_HEADERS';
export const PAGED = 'the response is one of several pages; use a URL that returns the whole list';

export interface DownloadOptions {
  /** Names are in lower case. */
  readonly headers: Readonly<Record<string, string>>;
  readonly timeoutMs?: number;
  readonly clock?: Clock;
}

export interface Download {
  /** The URL without its credentials and query, which may be secret. */
  readonly name: string;
  readonly bytes: Buffer;
  /** Set if the response came from another origin, which did not get the credentials. */
  readonly anonymousOrigin: string | undefined;
  /** The number of entries that a header announces, unless the body is known to have them. */
  readonly minEntries: number;
  /** Messages must not quote these. */
  readonly repeated: readonly RepeatedValue[];
}

export const isUrl = (path: string): boolean => /^https?:\/\//i.test(path);

/**
 * Reads lines of `Name: value` from the file, or else from the environment.
 *
 * @param paths the values of `-f`
 * @throws Error that quotes neither a line nor a URL
 */
export function sourceHeaders(
  paths: readonly string[],
  file: string,
  env: CliIo['env'],
): Record<string, string> {
  const origins = new Set(paths.filter(isUrl).map((url) => URL.parse(url)?.origin));
  if (origins.has(undefined)) throw new Error('-f: invalid URL');
  if (origins.size === 0) return {};
  // The value may be the header itself.
  if (file !== '' && !existsSync(file))
    throw new Error('-header-file: no such file; give the path of a file with "Name: value" lines');
  const text = file === '' ? (env[HEADERS_VARIABLE] ?? '') : readNamedFile(file);
  const headers = text.split('\n').flatMap((line, at) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, name, value] = /^([\w-]+):[ \t]*([\t -~]+)$/.exec(line.trim()) ?? [];
    if (name !== undefined && value !== undefined) return [[name.toLowerCase(), value]];
    throw new Error(`${file || HEADERS_VARIABLE}, line ${at + 1}: expected "Name: value" in ASCII`);
  });
  if (headers.length > 0 && origins.size > 1)
    throw new Error(
      `The headers would go to ${[...origins].join(' and ')}. Apply each origin in its own run, with its own -owner.`,
    );
  return Object.fromEntries(headers);
}

/** @param maxBytes applies before and after decompression @throws Error that starts with the name */
export async function download(
  url: string,
  maxBytes: number,
  options: DownloadOptions = { headers: {} },
): Promise<Download> {
  const { origin, pathname, username, password } = new URL(url);
  const name = origin + pathname;
  const hasCredentials = username + password !== '' || Object.keys(options.headers).length > 0;
  // Like Prometheus, ask for JSON, unless the path names another format.
  const accept =
    /\.\w+$/.test(pathname) && formatOfName(pathname) !== 'json' ? '*/*' : 'application/json, */*;q=0.9';
  const headers = { accept, 'accept-encoding': 'gzip', ...options.headers };
  try {
    return await followRequest(url, { ...options, headers }, async (response, last, hasLeftOrigin) => {
      const anonymousOrigin = hasCredentials && hasLeftOrigin ? last.origin : undefined;
      const { status } = response;
      const via = anonymousOrigin
        ? `, after a redirect to ${anonymousOrigin}, which gets no credentials`
        : '';
      // The body is not shown, because an error page may repeat the request.
      if (status !== 200) throw new Error(`status ${status} ${STATUS_CODES[status] ?? ''}${via}`);
      const bytes = await bodyOf(response, maxBytes);
      const text = decodeLoosely(bytes).trim();
      const repeated = repeatedValues(new URL(url), options.headers, text);
      const problem = repeated.some(({ isCredential }) => isCredential)
        ? 'the response repeats the credentials of the request'
        : contentProblem(response, text);
      if (problem !== undefined) throw new Error(problem + via);
      const total = Number(response.headers['x-total-count']) || 0;
      // An item of a JSON list may have no target.
      const minEntries = total > 0 && Object(parsedJson(text)).length >= total ? 0 : total;
      // Go encodes an empty list as `null`, which would be read as a host name.
      return {
        name,
        bytes: text === 'null' ? Buffer.alloc(0) : bytes,
        anonymousOrigin,
        minEntries,
        repeated,
      };
    });
  } catch (error) {
    throw new Error(`${name}: ${transportError(error)}`);
  }
}

/** undici fails if the body ends before its length or its last chunk, and zlib before its trailer. */
async function bodyOf({ body, headers }: StreamedResponse, maxBytes: number): Promise<Buffer> {
  const bytes = await readBytes(body, maxBytes, TOO_LARGE);
  // S3 stores keep the `aws-chunked` of an upload, but send the object without that framing.
  const encoding = (headers['content-encoding'] ?? '')
    .split(/[\s,]+/)
    .filter((each) => !/^(identity|aws-chunked|)$/i.test(each))
    .join();
  if (encoding === '') return bytes;
  if (!/^gzip$/i.test(encoding)) throw new Error('the response has a Content-Encoding other than gzip');
  try {
    return gunzipSync(bytes, { maxOutputLength: Math.max(1, maxBytes) });
  } catch (error) {
    throw error instanceof RangeError ? new Error(TOO_LARGE) : error;
  }
}

function contentProblem({ headers }: StreamedResponse, text: string): string | undefined {
  const { 'content-encoding': encoding = '', 'transfer-encoding': transfer = '' } = headers;
  const hasEnd = 'content-length' in headers || /chunked/i.test(transfer) || /gzip/i.test(encoding);
  // Parsing is needed only for an envelope of pages, or as proof that the text is complete.
  const json = text.startsWith('{') || !hasEnd ? parsedJson(text) : undefined;
  if (Object(json).next) return `${PAGED}; ${NETBOX_REMEDY}`;
  if (announcesPages(headers)) return PAGED;
  if (/^<[!?a-z]/i.test(text)) return 'the response is HTML or XML, such as a login page, and not a list';
  if (!hasEnd && !(json instanceof Object))
    return 'the response may be cut off, because it has no Content-Length and is neither chunked nor complete JSON';
  return undefined;
}

function announcesPages(headers: StreamedResponse['headers']): boolean {
  const {
    link = '',
    'x-next-page': next = '',
    'x-total-pages': pages,
    'content-range': range = '',
  } = headers;
  const [, first, last, total] = /(\d+)-(\d+)\/(\d+|\*)/.exec(range) ?? [];
  return (
    /;\s*rel\s*=\s*("[^"]*)?\bnext\b/i.test(link.replace(/<[^>]*>/g, '')) ||
    !/^(0|null|false)?$/.test(next) ||
    Number(pages) > 1 ||
    Number(first) > 0 ||
    Number(last) + 1 < Number(total)
  );
}

function parsedJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    // The text has another format, or its reader reports the error.
    return undefined;
  }
}
