/**
 * The limits of one HTTP/2 connection. Prometheus keeps a blocking query open for each service, and beyond the stream
 * limit it dials a connection for every one that waits.
 */

import type { ServerOptions } from 'node:http2';
import { requestMemory } from '../http/request-memory.ts';

/** The limit of Go's server. */
export const MIN_STREAMS = 250;
const MAX_STREAMS = 16_384;
/** Keeps one connection's blocking queries within about half of their share of `requestMemory`. */
const MEMORY_PER_STREAM_BYTES = 24 * 1024;
/** Queued responses count, and Node resets new streams beyond it. Its default is 10 MB. */
const SESSION_MB = { base: 10, perStream: 0.004 };

/** Call after `limitRequestMemory`. */
export function http2Limits(maxHeaderBytes: number, maxStreams = MAX_STREAMS): ServerOptions {
  const fitting = Math.floor(requestMemory.limitBytes / MEMORY_PER_STREAM_BYTES);
  const streams = Math.max(MIN_STREAMS, Math.min(maxStreams, fitting));
  return {
    settings: { maxConcurrentStreams: streams, maxHeaderListSize: maxHeaderBytes },
    maxSessionMemory: Math.ceil(SESSION_MB.base + streams * SESSION_MB.perStream),
    // A client's reload cancels all of its streams. More resets than these close the connection.
    streamResetBurst: 4 * streams,
    streamResetRate: Math.ceil(streams / 7),
  };
}
