/**
 * Spreads the requests and cancellations of HTTP/2 connections over event-loop turns. node:http2 reports all that have
 * arrived at once, which can be thousands, and cannot be paused.
 */

import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { BurstPacer, TURN_BATCH } from '../async/burst-pacer.ts';
import type { Clock } from '../env.ts';
import { requestBytes, requestMemory } from '../http/request-memory.ts';

/** A write that waits here is lost if its client disconnects, so only an overload makes one wait. */
const WRITES_PER_TURN = 8 * TURN_BATCH;
/** Cancelled streams stay queued, so a connection's stream limit is no bound. */
const MAX_WAITING = 32_768;

/** @param queuedMs how long the stream has waited */
type StreamListener = (
  stream: ServerHttp2Stream,
  fields: IncomingHttpHeaders,
  rawHeaders: readonly string[],
  queuedMs: number,
) => void;

/** Shared, because a reloading client cancels on one connection and starts again on others. */
const cancellations = new BurstPacer(TURN_BATCH);

/** Calls `listener` for each stream in its turn, unless the stream has closed by then. */
export function onPacedStream(session: ServerHttp2Session, clock: Clock, listener: StreamListener): void {
  const reads = new BurstPacer(TURN_BATCH);
  const writes = new BurstPacer(WRITES_PER_TURN);
  const serve: StreamListener = (stream, fields, rawHeaders, queuedMs) => {
    // A reload's new watches replace its cancelled ones.
    cancellations.runOneEarly();
    listener(stream, fields, rawHeaders, queuedMs);
  };
  session.on('stream', (stream, fields, _flags, rawHeaders) => {
    const pacer = fields[':method'] === 'GET' ? reads : writes;
    stream.on('error', ignore);
    if (pacer.take()) return serve(stream, fields, rawHeaders, 0);
    const arrivedMs = clock.monotonicMs();
    const bytes = requestBytes(fields[':path'] ?? '', rawHeaders);
    requestMemory.addToTotal(bytes, bytes);
    pacer.run(() => {
      requestMemory.addToTotal(-bytes, -bytes);
      if (!stream.closed && !stream.destroyed)
        serve(stream, fields, rawHeaders, clock.monotonicMs() - arrivedMs);
    });
    // Only the listener can refuse a request.
    if (requestMemory.isShort || pacer.waiting > MAX_WAITING) pacer.runOneEarly();
  });
}

/** Ends the request of a stream that has closed early. */
export function cancelInTurn(cancel: () => void): void {
  cancellations.run(cancel);
}

/** The `close` event follows every error. */
const ignore = (): void => undefined;
