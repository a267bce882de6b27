/** Serves endpoint calls and snapshot transfers on the RPC port. */

import { BULK_BYTES, CallerTable, type LaneKind, RPC_PEER } from '../../shared/callers/caller-table.ts';
import type { Ticket } from '../../shared/callers/lane.ts';
import type { Clock } from '../../shared/env.ts';
import { asRemoteError, badRequest, ConsulError, toConsulError } from '../../shared/errors.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import type { Service } from '../../shared/wire/connection.ts';
import type { Stream, StreamListener } from '../../shared/wire/stream.ts';
import type { Requester } from './backend.ts';
import { ENDPOINTS } from './call-level.ts';
import {
  MAX_REQUEST_BYTES,
  metaHead,
  type RpcReply,
  type RpcRequest,
  sendError,
  sendReply,
  unpackRequest,
} from './messages.ts';
import { readSnapshotHead, type SnapshotService } from './snapshots.ts';
import { TurnLimiter } from './turn-limiter.ts';

/** Handles requests from other agents. */
export interface RpcService {
  /**
   * @param signal set for blocking queries; aborts if the caller cancels or disconnects
   * @param requester set for all reads
   * @throws ConsulError, synchronously or as a rejection
   */
  serve(request: RpcRequest, signal: AbortSignal | undefined, requester?: Requester): Promise<RpcReply>;
}

/** Maximum concurrent snapshot transfers. Each requires a pass over the state. */
const MAX_SNAPSHOTS = 16;
/** The idle timeout of a stream, long enough for a leader to verify and apply the last chunk. */
const IDLE_TIMEOUT_MS = 120_000;
/**
 * Thousands of agents send requests, are woken or disconnect at the same moment, for example after a leader failure.
 */
const CALLS_PER_TURN = 64;
const MAX_WAITING_CALLS = 262_144;
const CANCELED = new ConsulError('timeout', 500, 'canceled', { applied: 'no' });

/** Blocking queries start and end in a queue of their own, so that other calls do not wait behind thousands of them. */
type Turns = Readonly<Record<'short' | 'blocking', TurnLimiter>>;

type Enter = (request: RpcRequest, bytes: number) => Ticket | undefined;

/** @returns a function that creates the service for one connection, which stands for the address of its callers */
export function serveRpc(
  calls: RpcService,
  snapshots: SnapshotService,
  clock: Clock,
  callers = new CallerTable(clock),
): () => Service {
  const turns = { short: new TurnLimiter(CALLS_PER_TURN), blocking: new TurnLimiter(CALLS_PER_TURN / 2) };
  let served = 0;
  let connections = 0;
  const serviceOf = (enter: Enter): Service => ({
    request(stream, head, body) {
      if (head === '') void serveCall(stream, body, calls, turns, clock, enter);
      else if (served >= MAX_SNAPSHOTS) stream.cancel();
      else {
        served++;
        cancelWhenIdle(stream, clock);
        void serveSnapshot(stream, head, body, snapshots)
          .catch((error: unknown) => sendError(stream, toConsulError(error)))
          .finally(() => served--);
      }
    },
  });
  return () => serviceOf(entering(callers, RPC_PEER + connections++));
}

function entering(callers: CallerTable, address: string): Enter {
  return (request, bytes) => {
    const endpoint = ENDPOINTS.get(request.name);
    if (endpoint === undefined || endpoint.isBackground) return undefined;
    return callers.enter(
      callers.of(request.token, address),
      endpoint,
      laneKindOf(request, bytes),
      endpoint.isRoutine,
    );
  };
}

function laneKindOf({ minIndex, consistency, datacenter }: RpcRequest, bytes: number): LaneKind {
  if (bytes > BULK_BYTES) return 'bulk';
  if (minIndex > 0) return 'watch';
  if (consistency === 'stale') return 'stale';
  return datacenter === '' ? 'plain' : 'remote';
}

async function serveCall(
  stream: Stream,
  body: Body,
  calls: RpcService,
  { short, blocking }: Turns,
  clock: Clock,
  enter: Enter,
): Promise<void> {
  let ticket: Ticket | undefined;
  try {
    const bytes = body instanceof Uint8Array ? body : await collect(body, MAX_REQUEST_BYTES);
    if (!(bytes instanceof Uint8Array)) throw badRequest('malformed RPC message');
    const request = unpackRequest(bytes);
    const mayWait = request.kind !== 'write' && request.minIndex > 0;
    const turns = mayWait ? blocking : short;
    if (turns.waiting >= MAX_WAITING_CALLS)
      throw new ConsulError('rate-limited', 429, 'too many queued RPCs');
    const turn = turns.admit();
    if (turn !== undefined) await turn;
    if (stream.isClosed) return;
    // A controller creates its signal on first use.
    const requester = request.kind === 'write' ? undefined : new AbortController();
    ticket = enter(request, bytes.length);
    stream.listener = closeListener(requester, ticket, turns);
    if (ticket?.turn !== undefined && !(await ticket.turn)) return;
    const reply = await calls.serve(request, mayWait ? requester?.signal : undefined, requester);
    if (mayWait) await turns.admit();
    sendReply(stream, reply);
    if (!stream.isClosed) cancelWhenIdle(stream, clock);
  } catch (error) {
    ticket?.leave('failed');
    if (!stream.isClosed) sendError(stream, asRemoteError(toConsulError(error)));
  }
}

/** Aborts a read if its stream is cancelled. */
function closeListener(
  read: AbortController | undefined,
  ticket: Ticket | undefined,
  turns: TurnLimiter,
): StreamListener {
  return {
    closed(error) {
      ticket?.leave(error === undefined ? 'done' : 'abandoned');
      if (error !== undefined && read !== undefined)
        void Promise.resolve(turns.admit()).then(() => read.abort(CANCELED));
    },
  };
}

async function serveSnapshot(
  stream: Stream,
  head: string,
  body: Body,
  snapshots: SnapshotService,
): Promise<void> {
  const request = readSnapshotHead(head);
  if (request.kind === 'save') {
    const { archive, meta } = await snapshots.save(request);
    stream.send(200, metaHead(meta, false), '', false);
    // Cancelling the stream tells the caller that the archive is incomplete.
    await stream.writeAll(archive).catch(() => stream.cancel());
    return;
  }
  const target = await snapshots.restore(request);
  if (stream.isClosed || body instanceof Uint8Array) {
    target.abandon();
    return;
  }
  stream.send(100, '', '', false);
  await target.take(body);
  stream.send(200, '', '');
}

/** Cancels a stalled stream, so that it neither pins a snapshot nor blocks other restores. */
function cancelWhenIdle(stream: Stream, clock: Clock): void {
  const before = stream.movedBytes;
  clock.setTimer(IDLE_TIMEOUT_MS, () => {
    if (stream.isClosed) return;
    if (stream.movedBytes === before) stream.cancel();
    else cancelWhenIdle(stream, clock);
  });
}
