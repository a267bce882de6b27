/** Counts a gateway's requests by caller, and queues them in the caller's lanes. */

import {
  type CallerState,
  type CallerTable,
  declaredBytes,
  httpLaneKind,
  isWatcher,
} from '../../shared/callers/caller-table.ts';
import type { Ticket } from '../../shared/callers/lane.ts';
import { type AddressBlocks, addressOf, tokenOf } from '../http/caller.ts';
import type { Exchange } from '../http/exchange.ts';
import { headerOf } from '../http/message.ts';
import { isEndless } from '../http/streams.ts';
import { kindOf } from '../upstream/request.ts';

/** A full gateway admits this share more, from callers that each hold less than `LIGHT_SHARE` of its limit. */
const RESERVE_SHARE = 0.1;
const LIGHT_SHARE = 0.01;
const BACKLOG = 64;

/** @param caller undefined on Workers */
export function hasRoom(inFlight: number, limit: number, caller: CallerState | undefined): boolean {
  if (inFlight < limit) return true;
  const isLight = caller !== undefined && caller.open + caller.questions < limit * LIGHT_SHARE;
  return isLight && inFlight < limit + Math.floor(limit * RESERVE_SHARE);
}

export function callerOf(
  callers: CallerTable,
  exchange: Exchange,
  trustedProxies: AddressBlocks,
): CallerState {
  const { target, headers, clientAddress } = exchange;
  // Parsing the target costs more than all the rest.
  const token = tokenOf(target.includes('token=') ? target : '', headers);
  return callers.of(token, addressOf(clientAddress, headers, trustedProxies));
}

/** One admitted request, from its arrival to the end of its response. */
export class CallerVisit {
  /** See `Ticket.turn`. */
  readonly turn: Promise<boolean> | undefined;
  readonly #caller: CallerState;
  readonly #exchange: Exchange;
  readonly #ticket: Ticket | undefined;
  readonly #watchers: number;

  constructor(callers: CallerTable, caller: CallerState, exchange: Exchange) {
    const { method, target, headers, gone } = exchange;
    const { operation } = kindOf(method, target);
    const bytes = method === 'GET' ? 0 : declaredBytes(headerOf(headers, 'content-length'));
    const isStream = operation === undefined ? isEndless(target) : operation.isEndless;
    const kind = isStream ? 'watch' : httpLaneKind(method, target, bytes);
    const ticket = callers.enter(caller, operation, kind);
    this.#caller = caller;
    this.#exchange = exchange;
    this.#ticket = ticket;
    this.#watchers = isWatcher(kind) ? 1 : 0;
    caller.open++;
    caller.bytes += bytes;
    caller.watchers += this.#watchers;
    if (ticket?.turn === undefined) return;
    const abandon = () => ticket.leave('abandoned');
    exchange.isBacklogged = caller.open - caller.watchers > BACKLOG;
    gone.add(abandon);
    this.turn = ticket.turn.then((hasTurn) => {
      exchange.isBacklogged = false;
      gone.remove(abandon);
      return hasTurn;
    });
  }

  end(status: number): void {
    const { gone, responseBytes, streamedBytes } = this.#exchange;
    this.#caller.open--;
    this.#caller.bytes += responseBytes ?? streamedBytes ?? 0;
    this.#caller.watchers -= this.#watchers;
    this.#ticket?.leave(gone.isCancelled ? 'abandoned' : status >= 500 ? 'failed' : 'done');
  }
}
