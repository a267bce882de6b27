/** Serves endpoint calls and snapshot transfers on the RPC port. */

import { BurstPacer } from '../../shared/async/burst-pacer.ts';
import { CancellationSignal } from '../../shared/async/cancellation.ts';
import type { Signal } from '../../shared/async/signal.ts';
import type { Admission } from '../../shared/callers/admission.ts';
import { CallerTable } from '../../shared/callers/caller-table.ts';
import type { Clock } from '../../shared/env.ts';
import { asRemoteError, badRequest, ConsulError, toConsulError } from '../../shared/errors.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import { MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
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
import { readSnapshotHead, restoredHead, type SnapshotService } from './snapshots.ts';

/** Handles requests from other agents. */
export interface RpcService {
  /**
   * @param signal set for blocking queries; aborts if the caller cancels or disconnects
   * @param requester set for all reads
   * @throws ConsulError, synchronously or as a rejection
   */
  serve(request: RpcRequest, signal: Signal | undefined, requester?: Requester): Promise<RpcReply>;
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

interface Queues {
  readonly callers: CallerTable;
  /** Paces the short background calls, which bypass the scheduler. */
  readonly short: BurstPacer;
  /** Blocking queries start and end in batches, so that other calls do not wait behind thousands of them. */
  readonly blocking: BurstPacer;
}

/** @returns a function that creates the service for one connection */
export function serveRpc(
  calls: RpcService,
  snapshots: SnapshotService,
  clock: Clock,
  callers = new CallerTable(clock),
): (peerAddress?: string) => Service {
  const queues = {
    callers,
    short: new BurstPacer(CALLS_PER_TURN),
    blocking: new BurstPacer(CALLS_PER_TURN / 2),
  };
  let served = 0;
  return (peerAddress = '') => ({
    request(stream, head, body) {
      if (head === '') void serveCall(stream, body, calls, queues, clock, peerAddress);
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
}

async function serveCall(
  stream: Stream,
  body: Body,
  calls: RpcService,
  { callers, short, blocking }: Queues,
  clock: Clock,
  peerAddress: string,
): Promise<void> {
  try {
    const bytes = body instanceof Uint8Array ? body : await collect(body, MAX_REQUEST_BYTES);
    if (!(bytes instanceof Uint8Array)) throw badRequest('malformed RPC message');
    const request = unpackRequest(bytes);
    const mayWait = request.kind !== 'write' && request.minIndex > 0;
    const isScheduled = !ENDPOINTS.get(request.name)?.isBackground;
    // Agents replace a refused background watch with polling, which would add load.
    const caller = isScheduled ? callers.of(request.token, addressOf(request, peerAddress)) : undefined;
    if (caller?.admits({ isWatcher: mayWait }) === false)
      throw new ConsulError('rate-limited', 503, MEMORY_EXHAUSTED);
    const pacer = mayWait ? blocking : short;
    if (pacer.waiting + (isScheduled ? callers.scheduler.waiting : 0) >= MAX_WAITING_CALLS)
      throw new ConsulError('rate-limited', 429, 'too many queued RPCs');
    const batch = mayWait || !isScheduled ? pacer.admit() : undefined;
    if (batch !== undefined) await batch;
    if (stream.isClosed) return;
    const signal = request.kind === 'write' ? undefined : new CancellationSignal();
    const admission = caller && callers.admit(caller, { isForwarded: true });
    stream.listener = closeListener(signal, admission, pacer);
    if (admission?.ready !== undefined && !(await admission.ready)) return;
    const reply = await calls.serve(request, mayWait ? signal : undefined, signal && { signal });
    if (mayWait) await pacer.admit();
    sendReply(stream, reply);
    if (!stream.isClosed) cancelWhenIdle(stream, clock);
  } catch (error) {
    if (!stream.isClosed) sendError(stream, asRemoteError(toConsulError(error)));
  }
}

/** A client on the peer's own machine has that machine's address. */
function addressOf({ clientAddress }: RpcRequest, peerAddress: string): string {
  return !clientAddress || clientAddress === '127.0.0.1' || clientAddress === '::1'
    ? peerAddress
    : clientAddress;
}

/** Aborts a read if its stream is cancelled. */
function closeListener(
  read: CancellationSignal | undefined,
  admission: Admission | undefined,
  pacer: BurstPacer,
): StreamListener {
  return {
    closed(error) {
      admission?.end();
      if (error !== undefined && read !== undefined)
        void Promise.resolve(pacer.admit()).then(() => read.abort(CANCELED));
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
  stream.send(200, restoredHead(await target.take(body)), '');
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
