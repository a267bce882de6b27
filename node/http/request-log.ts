/** Request logging with tokens redacted. */

import { type ConsulError, toConsulError } from '../../shared/errors.ts';
import { isTransient } from '../../shared/failure-log.ts';
import { formatDurationMs } from '../../shared/formats/durations.ts';
import { plainAddress } from '../../shared/formats/ip.ts';
import { maskedError, maskedPath } from '../../shared/http/secret-paths.ts';
import type { Logger, LogLevel } from '../../shared/log.ts';
import { isUpgradeRequired } from '../rpc/call-level.ts';
import type { Incoming } from './message.ts';
import { maskTokens } from './query-string.ts';

/** @param maskPath replaceable for a path that is known to hold no secret */
export function maskedUrl(url: string, maskPath = maskedPath): string {
  const queryStart = url.indexOf('?');
  const path = maskPath(queryStart === -1 ? url : url.slice(0, queryStart));
  return queryStart === -1 ? path : `${path}?${maskTokens(url.slice(queryStart + 1))}`;
}

export function logFinished(log: Logger, incoming: Incoming, latencyMs: number): void {
  log.debug('Request finished', {
    method: incoming.method,
    url: maskedUrl(incoming.url ?? ''),
    from: peerOf(incoming),
    latency: formatDurationMs(latencyMs),
  });
}

export function logFailed(
  log: Logger,
  incoming: Incoming,
  error: Error,
  isFromGateway = false,
  isAnonymous = false,
): void {
  log.write(levelOf(toConsulError(error), isFromGateway, isAnonymous, incoming.url), 'Request error', {
    method: incoming.method,
    url: maskedUrl(incoming.url ?? ''),
    from: peerOf(incoming),
    error: maskedError(error.message, incoming.url ?? ''),
  });
}

/** A caller's mistake is a warning. So are unavailable servers, which anti-entropy logs as an error if it lasts. */
function levelOf(error: ConsulError, isFromGateway: boolean, isAnonymous: boolean, url = ''): LogLevel {
  // Gateways and the web UI find out this way whether ACLs are enabled.
  const isExpected = error.code === 'acl-disabled' || (isFromGateway && isAnonymous && error.status === 403);
  if (isExpected && url.startsWith('/v1/acl/token/self')) return 'DEBUG';
  // A gateway tries another agent or an older route, and logs the requests for which none is left.
  if (isFromGateway && (error.status === 404 || isUpgradeRequired(error))) return 'DEBUG';
  return error.status < 500 || error.code === 'refused' || isTransient(error) ? 'WARN' : 'ERROR';
}

/** `ip:port`; `@` for a unix socket. */
export function peerOf(incoming: Incoming): string {
  const { remoteAddress, remotePort } = incoming.socket;
  if (remoteAddress === undefined) return '@';
  const plain = plainAddress(remoteAddress);
  return plain.includes(':') ? `[${plain}]:${remotePort}` : `${plain}:${remotePort}`;
}
