/** `/v1/history`. */

import { badRequest } from '../../../shared/errors.ts';
import { parseDurationMs } from '../../../shared/formats/durations.ts';
import { HISTORY_KINDS, type HistoryQuery, isHistoryKind } from '../../../shared/model/history.ts';
import { parseRfc3339 } from '../../lib/rfc-3339.ts';
import { historyList } from '../../rpc/endpoints.ts';
import { PLAIN_READ, serveRead } from '../read.ts';
import type { Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';

const DEFAULT_LIMIT = 100;
const MAX_LIMIT = 1000;

/** @throws ConsulError 400 */
export function history(request: HttpRequest): Promise<Reply> {
  request.refuseNamespace();
  const { query } = request;
  const kinds = query.all('kind');
  if (!kinds.every(isHistoryKind)) throw badRequest(`kind must be one of ${HISTORY_KINDS.join(', ')}`);
  const limit = Number(query.text('limit') || DEFAULT_LIMIT);
  if (!/^\d*$/.test(query.text('limit')) || limit < 1 || limit > MAX_LIMIT)
    throw badRequest(`limit must be a number from 1 to ${MAX_LIMIT}`);
  return serveRead(request, historyList, { ...historySelectors(request), kinds, limit }, PLAIN_READ);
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
