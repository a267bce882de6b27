/** Logs one line per request, as JSON or in Common Log Format, with tokens redacted. */

import type { MiddlewareHandler } from 'hono';
import { addressOf } from '../http/caller.ts';
import { exchangeOf } from '../http/context.ts';
import { maskedTarget } from '../http/secrets.ts';
import type { Upstream } from '../upstream/attempt.ts';

export type AccessFormat = 'json' | 'common';

/** Receives complete lines, including the newline. */
export type LineSink = (line: string) => void;

export interface AccessRecord {
  /** Wall clock at arrival, milliseconds. */
  readonly timeMs: number;
  /** The client address behind trusted proxies; '' if unknown. */
  readonly address: string;
  readonly method: string;
  readonly target: string;
  /** Such as `HTTP/1.1`. */
  readonly protocol: string;
  readonly status: number;
  /** Response body size; undefined if streamed. */
  readonly bytes: number | undefined;
  /** Time from arrival to the response headers. */
  readonly tookMs: number;
}

export type AccessLog = (record: AccessRecord) => void;

/** Longer targets are truncated, in characters. */
const MAX_TARGET = 2048;

export function accessLog(
  format: AccessFormat,
  {
    settings,
    clock,
    accessLines,
  }: Upstream & { readonly accessLines?: ((line: string) => void) | undefined },
): MiddlewareHandler {
  const log = createAccessLog(format, (line) => accessLines?.(line));
  return async (c, next) => {
    const timeMs = clock.nowMs();
    const startMs = clock.monotonicMs();
    await next();
    const { method, target, protocol, clientAddress, headers, responseBytes } = exchangeOf(c);
    const address = addressOf(clientAddress, headers, settings.trustedProxies);
    const length = responseBytes ?? c.res.headers.get('content-length');
    const bytes = length === null ? undefined : Number(length);
    log({
      timeMs,
      address,
      method,
      target,
      protocol,
      status: c.res.status,
      bytes,
      tookMs: clock.monotonicMs() - startMs,
    });
  };
}

export function createAccessLog(format: AccessFormat, sink: LineSink): AccessLog {
  const line = format === 'json' ? jsonLine : commonLine;
  return (record) => sink(line(record, loggedTarget(record.target)));
}

function jsonLine(record: AccessRecord, target: string): string {
  const { timeMs, address, method, protocol, status, bytes, tookMs } = record;
  const time = new Date(timeMs).toISOString();
  const ms = Math.round(tookMs * 1000) / 1000;
  return `${JSON.stringify({ time, address, method, target, protocol, status, bytes, ms })}\n`;
}

const MONTHS = ['Jan', 'Feb', 'Mar', 'Apr', 'May', 'Jun', 'Jul', 'Aug', 'Sep', 'Oct', 'Nov', 'Dec'];

/** Common Log Format, in UTC: `host ident user [time] "request" status bytes`. */
function commonLine(record: AccessRecord, target: string): string {
  const { address, method, protocol, status, bytes, timeMs } = record;
  const iso = new Date(timeMs).toISOString();
  const month = MONTHS[Number(iso.slice(5, 7)) - 1];
  const time = `${iso.slice(8, 10)}/${month}/${iso.slice(0, 4)}:${iso.slice(11, 19)} +0000`;
  const request = escaped(`${method} ${target} ${protocol}`);
  return `${address || '-'} - - [${time}] "${request}" ${status} ${bytes ?? '-'}\n`;
}

function loggedTarget(target: string): string {
  const masked = maskedTarget(target);
  return masked.length > MAX_TARGET ? `${masked.slice(0, MAX_TARGET)}…` : masked;
}

/** Escapes characters that could terminate a line or a quoted field. */
function escaped(text: string): string {
  return text.replace(/["\\\p{Cc}\p{Zl}\p{Zp}]/gu, (char) =>
    char === '"' || char === '\\' ? `\\${char}` : `\\x${char.charCodeAt(0).toString(16).padStart(2, '0')}`,
  );
}
