/** `/v1/history` and its search. */

import { badRequest } from '../../../shared/errors.ts';
import { parseDurationMs } from '../../../shared/formats/durations.ts';
import {
  HISTORY_CURSOR,
  HISTORY_KINDS,
  type HistoryQuery,
  type HistorySearch,
  isHistoryKind,
  MAX_HISTORY_LIMIT,
  MAX_HISTORY_TEXT,
} from '../../../shared/model/history.ts';
import { parseRfc3339 } from '../../lib/rfc-3339.ts';
import { historySearch as searchEndpoint } from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveRead, serveValue } from '../read.ts';
import { jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

const DEFAULT_LIMIT = 100;

/** @throws ConsulError 400 */
export async function history(request: HttpRequest): Promise<Reply> {
  const { term, cursor, ...query } = searchOf(request);
  if (term + cursor !== '' || query.text)
    throw badRequest('q, text and cursor are parameters of /v1/history/search');
  return serveValue(
    request,
    searchEndpoint,
    { ...query, term, cursor },
    PLAIN_READ,
    ({ Entries, Next }, headers) => {
      const isCut = Next !== undefined || Entries.length > query.limit;
      return jsonReply(
        Entries.slice(0, query.limit),
        request.isPretty,
        isCut ? [...headers, 'X-Proconsul-Truncated', 'true'] : headers,
      );
    },
  );
}

/** @throws ConsulError 400 */
export function historySearch(request: HttpRequest): Promise<Reply> {
  return serveRead(request, searchEndpoint, searchOf(request), PLAIN_READ);
}

function searchOf(request: HttpRequest): HistorySearch {
  request.refuseNamespace();
  const { query } = request;
  const kinds = query.all('kind');
  if (!kinds.every(isHistoryKind)) throw badRequest(`kind must be one of ${HISTORY_KINDS.join(', ')}`);
  const limit = Number(query.text('limit') || DEFAULT_LIMIT);
  if (!/^\d*$/.test(query.text('limit')) || limit < 1 || limit > MAX_HISTORY_LIMIT)
    throw badRequest(`limit must be a number from 1 to ${MAX_HISTORY_LIMIT}`);
  const cursor = query.text('cursor');
  if (cursor !== '' && !HISTORY_CURSOR.test(cursor))
    throw badRequest('cursor must be the Next of the previous page');
  const text = query.text('text').trim();
  if (text.length > MAX_HISTORY_TEXT)
    throw badRequest(`text must have at most ${MAX_HISTORY_TEXT} characters`);
  return { ...historySelectors(request), kinds, limit, term: query.text('q'), cursor, ...(text && { text }) };
}

/** @throws ConsulError 400 */
export function historySelectors(request: HttpRequest): Omit<HistoryQuery, 'kinds' | 'limit'> {
  const { query } = request;
  const [service, node, key] = [query.text('service'), query.text('node'), query.text('key')];
  return { service, node, key, sinceMs: timeMs(request, 'since'), untilMs: timeMs(request, 'until') };
}

function timeMs(request: HttpRequest, name: 'since' | 'until'): number {
  const text = request.query.text(name);
  if (text === '') return 0;
  const atMs = parseRfc3339(text) ?? nowMs(request) - agoMs(text);
  if (!Number.isFinite(atMs))
    throw badRequest(`${name} must be a duration such as 2h, or a time in RFC 3339`);
  return Math.max(0, Math.floor(atMs));
}

const nowMs = (request: HttpRequest) => request.context.dependencies.env.clock.nowMs();

/** Returns NaN for an invalid or negative duration. */
function agoMs(duration: string): number {
  try {
    return duration.startsWith('-') ? Number.NaN : parseDurationMs(duration);
  } catch {
    // The caller's error message lists both accepted formats.
    return Number.NaN;
  }
}
