/** Request logging with tokens redacted. */

import { formatDurationMs } from '../../shared/formats/durations.ts';
import { plainAddress } from '../../shared/formats/ip.ts';
import type { Logger } from '../../shared/log.ts';
import type { Incoming } from './message.ts';
import { maskTokens } from './query-string.ts';

/** Endpoints that have a secret in the path. */
const SECRET_IN_PATH = /^(\/v1\/acl\/(?:create|update|destroy|info|clone|list)\/)[^?]+/;

export function maskedUrl(url: string): string {
  const queryStart = url.indexOf('?');
  const path = (queryStart === -1 ? url : url.slice(0, queryStart)).replace(SECRET_IN_PATH, '$1<hidden>');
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

export function logFailed(log: Logger, incoming: Incoming, error: Error): void {
  log.error('Request error', {
    method: incoming.method,
    url: maskedUrl(incoming.url ?? ''),
    from: peerOf(incoming),
    error: error.message,
  });
}

/** `ip:port`; `@` for a unix socket. */
export function peerOf(incoming: Incoming): string {
  const { remoteAddress, remotePort } = incoming.socket;
  if (remoteAddress === undefined) return '@';
  const plain = plainAddress(remoteAddress);
  return plain.includes(':') ? `[${plain}]:${remotePort}` : `${plain}:${remotePort}`;
}
