/** Counts an agent's HTTP requests by caller, and queues them in the caller's lanes. */

import {
  type CallerState,
  type CallerTable,
  declaredBytes,
  httpLaneKind,
  isWatcher,
} from '../../shared/callers/caller-table.ts';
import type { Ticket } from '../../shared/callers/lane.ts';
import { ChunkedBody } from '../rpc/chunked-body.ts';
import type { Outgoing } from './message.ts';
import { isStream, type Reply, type StreamReply } from './reply.ts';
import type { HttpRequest } from './request.ts';
import type { Route } from './router.ts';

/** One request, from its arrival to the end of its response. */
export class Visit {
  /** Undefined if a gateway has counted the request. */
  readonly usage: CallerState | undefined;
  readonly #ticket: Ticket | undefined;
  #hasFailed = false;

  /** @throws QuerySyntaxError */
  constructor(callers: CallerTable, request: HttpRequest, route: Route, response: Outgoing) {
    const { isFromGateway, method, rawTarget } = request;
    // A gateway's own requests have no such header. It only selects a queue, so a forged one gains no permission.
    const forwardedFor = isFromGateway ? request.header('x-forwarded-for') : undefined;
    const caller = callers.of(request.token(), forwardedFor ?? (request.remoteAddress || '127.0.0.1'));
    const bytes = method === 'GET' ? 0 : declaredBytes(request.header('content-length'));
    const kind = route.isEndless ? 'watch' : httpLaneKind(method, rawTarget, bytes);
    const isBackground = isFromGateway && forwardedFor === undefined;
    const ticket = callers.enter(caller, route.handlers.get(method), kind, isBackground);
    const watchers = isWatcher(kind) && !isFromGateway ? 1 : 0;
    this.#ticket = ticket;
    if (!isFromGateway) {
      this.usage = caller;
      caller.requests++;
      caller.bytes += bytes;
      caller.watchers += watchers;
    }
    if (ticket === undefined && watchers === 0) return;
    response.once('close', () => {
      caller.watchers -= watchers;
      ticket?.leave(!response.writableFinished ? 'abandoned' : this.#hasFailed ? 'failed' : 'done');
    });
  }

  /** See `Ticket.turn`. */
  get turn(): Promise<boolean> | undefined {
    return this.#ticket?.turn;
  }

  /** A chunked body is counted while it is written. */
  replied(reply: Reply | StreamReply): void {
    this.#hasFailed = reply.status >= 500;
    if (this.usage !== undefined && !isStream(reply) && !(reply.body instanceof ChunkedBody))
      this.usage.bytes += reply.body.length;
  }
}
