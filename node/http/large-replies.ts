/** Keeps the large replies to reads within their share of the memory. */

import { admitsResponse, whenResponseFits } from '../../shared/load/large-reads.ts';
import { ledger, MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
import { LARGE_RESPONSE_BYTES } from '../../shared/load/limits.ts';
import { Scheduler } from '../../shared/load/scheduler.ts';
import { holdBody, sharedBody } from '../../shared/node/response-bodies.ts';
import { ChunkedBody, discardBody, RELAYED_BYTES } from '../rpc/chunked-body.ts';
import { acceptsGzip } from './compression.ts';
import { type Reply, textReply } from './reply.ts';
import type { HttpRequest } from './request.ts';

/** The state and buffers of zlib while a body is compressed in chunks. */
const GZIP_BYTES = 512 * 1024;
/** The time that node:http allows for receiving a request. */
const TIMEOUT_MS = 300_000;
/** A gateway would take a longer silence for a failure of this agent. */
const GATEWAY_TIMEOUT_MS = 5000;
export const NO_MEMORY = textReply(503, MEMORY_EXHAUSTED, ['Retry-After', '1']);

/**
 * Counts a large reply until its response has closed. If it does not fit, it is dropped.
 *
 * @param readAgain serves the request without blocking
 */
export function withinMemory(
  request: HttpRequest,
  reply: Reply,
  readAgain: () => Promise<Reply>,
): Reply | Promise<Reply> {
  const { body: given } = reply;
  if (typeof given === 'string' || (given instanceof Uint8Array && given.length <= LARGE_RESPONSE_BYTES))
    return reply;
  const isChunked = given instanceof ChunkedBody;
  const body = isChunked ? given : sharedBody(given);
  const owner = body instanceof ChunkedBody ? body.retained : body;
  const gzipBytes = isChunked && acceptsGzip(request.header('accept-encoding')) ? GZIP_BYTES : 0;
  const bodyBytes = owner instanceof Uint8Array ? owner.length : owner.bytes;
  const bytes = bodyBytes + gzipBytes;
  const isCounted = ledger.sharedBytes(owner) >= bodyBytes;
  // A gateway's connection has its own bound, and the gateway lets its clients take turns.
  if (!isCounted && request.mayWait && !request.isFromGateway && !admitsResponse(bytes)) {
    if (isChunked) discardBody(given.addReaders(-1));
    return inTurn(request, readAgain, bytes);
  }
  request.admission?.holdResponse();
  request.onClose(body instanceof Uint8Array ? holdBody(body) : ledger.share('response', owner, bytes));
  return body === given ? reply : { ...reply, body };
}

/** Repeats a read once there is room for its reply. Replies with 503 if that takes too long. */
export function inTurn(
  request: HttpRequest,
  readAgain: () => Promise<Reply>,
  bytes = RELAYED_BYTES,
): Promise<Reply> {
  const { dependencies, waits } = request.context;
  const turn = {
    bytes,
    timeoutMs: request.isFromGateway ? GATEWAY_TIMEOUT_MS : TIMEOUT_MS,
    reader: request.admission,
    isCancelled: () => request.signal.aborted || waits.isClosing,
  };
  request.mayWait = false;
  const scheduler = dependencies.callerTable?.scheduler ?? new Scheduler(dependencies.env.clock);
  return whenResponseFits(scheduler, turn, readAgain, NO_MEMORY);
}
