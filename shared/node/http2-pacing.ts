/**
 * Spreads the requests and cancellations of HTTP/2 connections over event-loop turns. node:http2 reports all that have
 * arrived at once, which can be thousands, and cannot be paused.
 */

import type { IncomingHttpHeaders, ServerHttp2Session, ServerHttp2Stream } from 'node:http2';
import { BurstPacer, TURN_BATCH } from '../async/burst-pacer.ts';
import type { Clock } from '../env.ts';
import { requestBytes, requestMemory } from '../http/request-memory.ts';
import { afterAccepting } from './connection-queue.ts';

/** Reads per turn beyond a full batch, for the callers of a proxy that have none queued. The scheduler sees only started ones. */
const RESERVED_READS = TURN_BATCH / 4;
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

let queuedCount = 0;

/** The streams of all connections that wait for their turn. */
export function queuedStreams(): number {
  return queuedCount;
}

/**
 * Calls `listener` for each read in its turn, unless the stream has closed by then. A write starts at once, because it
 * must run even if its client disconnects, and that destroys an unread body.
 */
export function onPacedStream(session: ServerHttp2Session, clock: Clock, listener: StreamListener): void {
  const reads: BurstPacer = new BurstPacer(TURN_BATCH, (nextBatch) =>
    setImmediate(() => (reads.waiting > 0 ? afterAccepting(nextBatch) : nextBatch())),
  );
  const reserve = new BurstPacer(RESERVED_READS);
  const queuedByCaller = new Map<string, number>();
  const count = (caller: string, change: number, bytes: number): void => {
    const queued = (queuedByCaller.get(caller) ?? 0) + change;
    if (queued === 0) queuedByCaller.delete(caller);
    else queuedByCaller.set(caller, queued);
    queuedCount += change;
    requestMemory.addToTotal(change * bytes, change * bytes);
  };
  const serve: StreamListener = (stream, fields, rawHeaders, queuedMs) => {
    // A reload's new watches replace its cancelled ones.
    cancellations.runOneEarly();
    listener(stream, fields, rawHeaders, queuedMs);
  };
  session.on('stream', (stream, fields, _flags, rawHeaders) => {
    stream.on('error', ignore);
    if (fields[':method'] !== 'GET' || reads.take()) return serve(stream, fields, rawHeaders, 0);
    const caller = `${fields['x-consul-token'] ?? fields.authorization} ${fields['x-forwarded-for']}`;
    const isBehindOthers = reads.waiting > 0 && !queuedByCaller.has(caller);
    if (isBehindOthers && reserve.take()) return serve(stream, fields, rawHeaders, 0);
    const arrivedMs = clock.monotonicMs();
    const bytes = requestBytes(fields[':path'] ?? '', rawHeaders);
    count(caller, 1, bytes);
    reads.run(() => {
      count(caller, -1, bytes);
      if (!stream.closed && !stream.destroyed)
        serve(stream, fields, rawHeaders, clock.monotonicMs() - arrivedMs);
    });
    // Only the listener can refuse a request.
    if (requestMemory.isShort || reads.waiting > MAX_WAITING) reads.runOneEarly();
  });
}

/** Ends the request of a stream that has closed early. */
export function cancelInTurn(cancel: () => void): void {
  cancellations.run(cancel);
}

/** The `close` event follows every error. */
const ignore = (): void => undefined;
