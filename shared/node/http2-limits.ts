/**
 * The limits of one HTTP/2 connection. Prometheus keeps a blocking query open for each service, and beyond the stream
 * limit it dials a connection for every one that waits.
 */

import type { ServerOptions } from 'node:http2';
import { ledger } from '../load/ledger.ts';
import { withDefaultWindows } from './http2-windows.ts';

/** The limit of Go's server. */
export const MIN_STREAMS = 250;
const MAX_STREAMS = 16_384;
/** Keeps one connection's blocking queries within about half of their share of the memory. */
const MEMORY_PER_STREAM_BYTES = 24 * 1024;
/** Unsent responses count, and Node resets new streams beyond it. The minimum holds `MIN_STREAMS` bodies or slices of `endWithBody`. */
const SESSION_MB = { min: 32, perStream: 0.04, maxShare: 0.25 };
/** Browsers send each cookie as a field. Node's default is 128. */
const MAX_FIELDS = 1000;

/** Call after `limitRequestMemory`. */
export function http2Limits(maxHeaderBytes: number, maxStreams = MAX_STREAMS): ServerOptions {
  const fitting = Math.floor(ledger.limitBytes / MEMORY_PER_STREAM_BYTES);
  const streams = Math.max(MIN_STREAMS, Math.min(maxStreams, fitting));
  const sessionMb = Math.min(streams * SESSION_MB.perStream, (SESSION_MB.maxShare * ledger.limitBytes) / 1e6);
  return {
    ...withDefaultWindows({ maxConcurrentStreams: streams, maxHeaderListSize: maxHeaderBytes }),
    maxHeaderListPairs: MAX_FIELDS,
    maxSessionMemory: Math.ceil(Math.max(SESSION_MB.min, sessionMb)),
    // More such resets in a row close the connection.
    maxSessionRejectedStreams: streams,
    // A client's reload cancels all of its streams. More resets than these close the connection.
    streamResetBurst: 4 * streams,
    streamResetRate: Math.ceil(streams / 7),
  };
}
