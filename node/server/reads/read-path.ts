/** Routes a read to the local state, the leader or another datacenter, according to its consistency mode. */

import { BurstPacer, TURN_BATCH } from '../../../shared/async/burst-pacer.ts';
import { chain, type MaybePromise } from '../../../shared/async/maybe-promise.ts';
import type { Env } from '../../../shared/env.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { isEmptyJson, renderJson } from '../../../shared/formats/json.ts';
import type { Scheduler } from '../../../shared/load/scheduler.ts';
import { TRUSTED } from '../../acl/caller.ts';
import type { RaftNode } from '../../raft/types.ts';
import {
  type JsonReply,
  type ReadMeta,
  type ReadOptions,
  type ReadReply,
  signalOf,
} from '../../rpc/backend.ts';
import { operatorRaftConfiguration, statusLeader } from '../../rpc/endpoints.ts';
import type { RpcReply, RpcRequest } from '../../rpc/messages.ts';
import { isEmptyList } from '../../rpc/service-query-metrics.ts';
import type { Guard } from '../access/guard.ts';
import type { AnyReadHandler } from '../handlers.ts';
import type { HomeRouter } from '../home-routing.ts';
import { type Leadership, notLeader } from '../leadership.ts';
import type { LiveRead } from '../local-endpoints.ts';
import type { Routing } from '../routing.ts';
import type { ServerMetrics } from '../server-metrics.ts';
import { PERMISSIONS_CHANGED } from './blocking-queries.ts';
import type { CachedResult } from './cached-result.ts';
import type { ReadCache } from './read-cache.ts';

export interface ReadPathOptions {
  readonly handlers: ReadonlyMap<string, AnyReadHandler>;
  readonly liveReads: ReadonlyMap<string, LiveRead>;
  readonly readCache: ReadCache;
  readonly leadership: Leadership;
  readonly routing: Routing;
  readonly raft: RaftNode;
  readonly env: Env;
  readonly scheduler?: Scheduler | undefined;
  readonly metrics: ServerMetrics;
  /** Selects the datacenter for ACL endpoints. Undefined if all are handled locally. */
  readonly homeRouter: HomeRouter | undefined;
  /** Undefined if ACLs are disabled. */
  readonly guard: Guard | undefined;
}

export type ReadKind = 'read' | 'json';

/** A read request with its abort signal. */
export type ReadCall = RpcRequest & Pick<ReadOptions, 'requester' | 'signal'> & { readonly kind: ReadKind };

export type ReadRpcReply = Extract<RpcReply, { kind: ReadKind }>;

const LIVE_INDEX = 1;
const MAX_LEADER_WATCH_MS = 600_000;
const encoder = new TextEncoder();

export class ReadPath {
  readonly #options: ReadPathOptions;
  /** One token can have thousands of blocking queries. */
  readonly #reauthorizations = new BurstPacer(TURN_BATCH);

  constructor(options: ReadPathOptions) {
    this.#options = options;
  }

  /** The fast path for non-blocking reads under the leader lease. Returns undefined if it does not apply. */
  fast(name: string, args: unknown, options: ReadOptions): MaybePromise<CachedResult> | undefined {
    if (options.consistency === 'consistent' || (options.minIndex ?? 0) > 0) return undefined;
    if (!this.#isOwn(name, args, options.datacenter) || !this.#options.leadership.canReadUnderLease())
      return undefined;
    const handler = this.#options.handlers.get(name);
    if (handler === undefined) return undefined;
    const { readCache, guard } = this.#options;
    const startMs = this.#startMs(name);
    const admitted = guard?.admit(name, args, options.token);
    if (admitted instanceof Promise) return abandon(admitted);
    if (admitted?.response !== undefined) return undefined;
    const cached = readCache.current(handler, args, admitted?.view, options.requester);
    if (cached instanceof Promise) return cached.then((known) => this.#measured(name, args, startMs, known));
    return this.#measured(name, args, startMs, cached);
  }

  #isOwn(name: string, args: unknown, datacenter: string): boolean {
    const { homeRouter, routing } = this.#options;
    return routing.isOwn(datacenter) && (homeRouter === undefined || routing.isOwn(homeRouter(name, args)));
  }

  /** Rejects with a `ConsulError` or the signal's reason. */
  async serve(given: ReadCall): Promise<ReadRpcReply> {
    const call = this.#options.routing.routeHome(given, this.#options.homeRouter);
    const { handlers, liveReads, routing } = this.#options;
    const live = liveReads.get(call.name);
    if (live === undefined && !handlers.has(call.name)) throw unknownEndpoint(call.name);
    const { requester, signal } = call;
    const retry = { as: 'read', isBlocking: call.minIndex > 0, requester, signal } as const;
    if (!routing.isOwn(call.datacenter) && live?.isPerDatacenter !== false)
      return routing.viaDatacenter(call.datacenter, (address) => this.#forward(address, call, false), retry);
    if (call.name === statusLeader.name && call.minIndex > 0) await this.#whileLeaderIsKnown(call);
    if (live?.needsLeader === false) return this.#live(live, call, this.#meta(LIVE_INDEX));
    const endMs = this.#nowMs() + call.waitMs;
    if (call.consistency === 'stale') {
      const reply = await this.#stale(call);
      if (reply !== undefined) return reply;
    }
    if (call.isForwarded) return this.#asLeader(call);
    const left = () => ({ ...call, waitMs: Math.max(0, endMs - this.#nowMs()) });
    return routing.viaLeader(
      () => this.#asLeader(left()),
      (address) =>
        this.#isConfirmable(call) ? this.#afterReadIndex(call) : this.#forward(address, left(), true),
      retry,
    );
  }

  /**
   * A synchronous stale read. Returns undefined if this server must not serve one.
   *
   * @throws ConsulError
   */
  local(name: string, args: unknown, token: string): ReadReply<unknown> | undefined {
    const { readCache, guard, handlers, leadership } = this.#options;
    const handler = handlers.get(name);
    if (handler === undefined || leadership.contact().ms === undefined) return undefined;
    const startMs = this.#startMs(name);
    const admitted = guard?.admit(name, args, token);
    if (admitted instanceof Promise) return abandon(admitted);
    const cached = readCache.current(handler, args, admitted?.view);
    if (cached instanceof Promise) return abandon(cached);
    return this.#measured(name, args, startMs, cached).read(this.#meta(cached.index));
  }

  /** Client agents block on `Status.Leader`, to learn at once that this server has lost the leader or is unfit. */
  async #whileLeaderIsKnown({ signal, waitMs }: ReadCall): Promise<void> {
    const { leadership } = this.#options;
    const endMs = this.#nowMs() + Math.min(waitMs, MAX_LEADER_WATCH_MS);
    while (leadership.leaderAddress !== '' && leadership.isFit && this.#nowMs() < endMs)
      await leadership.changed(Math.ceil(endMs - this.#nowMs()), signal);
  }

  async #stale(call: ReadCall): Promise<ReadRpcReply | undefined> {
    // Operators need the list of peers most when no leader has been seen since the start.
    const isDiagnosis =
      call.name === operatorRaftConfiguration.name &&
      call.maxStaleMs === undefined &&
      this.#options.leadership.leaderAddress === '';
    if (!isDiagnosis && !this.#mayServeStale(call)) return undefined;
    const live = this.#options.liveReads.get(call.name);
    if (live !== undefined) return this.#live(live, call, this.#meta(LIVE_INDEX));
    try {
      const cached = await this.#evaluate(call, false);
      return this.#mayServeStale(call) ? replyOf(call, cached, this.#meta(cached.index)) : undefined;
    } catch (error) {
      if (error instanceof ConsulError && error.code === 'not-leader') return undefined;
      throw error;
    }
  }

  #mayServeStale({ maxStaleMs = Number.POSITIVE_INFINITY }: ReadCall): boolean {
    const { ms } = this.#options.leadership.contact();
    return ms !== undefined && ms <= maxStaleMs;
  }

  /** @throws ConsulError `not-leader` when this server does not lead or stops leading while it waits */
  async #asLeader(call: ReadCall): Promise<ReadRpcReply> {
    const { leadership } = this.#options;
    if (!leadership.isLeader) throw notLeader();
    if (call.consistency === 'consistent' || !leadership.canReadUnderLease()) await this.#barrier();
    const live = this.#options.liveReads.get(call.name);
    // The barrier also passes after a step-down, when the leader's reports are gone.
    if (!leadership.isLeader) throw notLeader();
    if (live !== undefined) return this.#live(live, call, leaderMeta(LIVE_INDEX));
    const cached = await this.#evaluate(call, true);
    return replyOf(call, cached, leaderMeta(cached.index));
  }

  /**
   * Whether this follower can serve the read itself after a ReadIndex round. Blocking queries go to the
   * leader, which fails them if it loses leadership.
   */
  #isConfirmable({ consistency, minIndex, name }: ReadCall): boolean {
    const { handlers, leadership } = this.#options;
    return consistency === 'consistent' && minIndex === 0 && leadership.isFit && handlers.has(name);
  }

  async #afterReadIndex(call: ReadCall): Promise<ReadRpcReply> {
    await this.#barrier();
    const cached = await this.#evaluate(call, false);
    return replyOf(call, cached, leaderMeta(cached.index));
  }

  async #barrier(): Promise<void> {
    const { metrics, raft, scheduler } = this.#options;
    const startMs = this.#nowMs();
    metrics.verifyLeader.add();
    const confirmed = raft.readBarrier();
    await (scheduler?.resumeAfter(confirmed) ?? confirmed);
    metrics.barrier.add();
    metrics.consistentRead.add(this.#nowMs() - startMs);
  }

  async #evaluate(call: ReadCall, needsLeader: boolean): Promise<CachedResult> {
    const handler = this.#options.handlers.get(call.name);
    if (handler === undefined) throw unknownEndpoint(call.name);
    const { readCache, guard } = this.#options;
    const { args, minIndex, name, signal, token, waitMs } = call;
    const startMs = this.#nowMs();
    const endMs = startMs + waitMs;
    const measured = (result: CachedResult) => this.#measured(name, args, startMs, result);
    for (;;) {
      const admitted = await guard?.admit(call.name, args, token);
      if (admitted?.response !== undefined) return measured(readCache.constant(admitted.response));
      if (minIndex === 0)
        return chain(readCache.current(handler, args, admitted?.view, call.requester), measured);
      const leftMs = Math.max(0, endMs - this.#nowMs());
      const permissionChange = admitted && guard?.permissionChangeSignal(token, admitted.caller);
      const wait = { minIndex, waitMs: leftMs, needsLeader, signal, permissionChange };
      try {
        const result = await readCache.block(handler, args, wait, admitted?.view);
        if (admitted === undefined || guard?.isCurrent(token, admitted.caller)) return measured(result);
        // The signal may lag, and covers neither expiry nor a change in the primary datacenter.
        const current = await guard?.admit(call.name, args, token);
        if (current?.caller.authorizer === admitted.caller.authorizer) return measured(result);
      } catch (error) {
        // The caller's permissions changed, so authorize again.
        if (error !== PERMISSIONS_CHANGED) throw error;
        await this.#reauthorizations.admit();
      }
    }
  }

  /** Reads the clock only if the endpoint is timed. */
  #startMs(name: string): number {
    return this.#options.metrics.read(name) === undefined ? 0 : this.#nowMs();
  }

  #measured(name: string, args: unknown, startMs: number, result: CachedResult): CachedResult {
    const { metrics } = this.#options;
    metrics.read(name)?.add(this.#nowMs() - startMs);
    metrics.serviceQuery(name, args, isEmptyList(result.found.value));
    return result;
  }

  async #live(live: LiveRead, call: ReadCall, meta: ReadMeta): Promise<ReadRpcReply> {
    const admitted = await this.#options.guard?.admit(call.name, call.args, call.token);
    // The endpoint's name fixes the type of its arguments.
    return liveReply(await live.read(call.args as never, admitted?.caller ?? TRUSTED), call, meta);
  }

  async #forward(address: string, call: ReadCall, isForwarded: boolean): Promise<ReadRpcReply> {
    const { requester, signal, ...request } = call;
    const reply = await this.#options.routing.forward(
      address,
      request,
      isForwarded,
      signalOf({ requester, signal }),
    );
    if (reply.kind !== call.kind) throw new ConsulError('internal', 500, 'unexpected response from peer');
    return reply;
  }

  #meta(index: number): ReadMeta {
    const { ms, knownLeader } = this.#options.leadership.contact();
    return { index, knownLeader, lastContactMs: Math.trunc(ms ?? 0) };
  }

  #nowMs(): number {
    return this.#options.env.clock.monotonicMs();
  }
}

/** Ignores a promise. The slow path repeats the work and reports any failure. */
function abandon(pending: Promise<unknown>): undefined {
  pending.catch(() => undefined);
}

function leaderMeta(index: number): ReadMeta {
  return { index, knownLeader: true, lastContactMs: 0 };
}

function replyOf(call: ReadCall, cached: CachedResult, contact: ReadMeta): ReadRpcReply {
  const meta = cached.found.isFiltered === true ? { ...contact, isFiltered: true } : contact;
  return call.kind === 'json'
    ? { kind: 'json', reply: cached.json(meta, call.pretty) }
    : { kind: 'read', reply: cached.read(meta) };
}

function liveReply(value: unknown, call: ReadCall, meta: ReadMeta): ReadRpcReply {
  if (call.kind === 'read') return { kind: 'read', reply: { meta, value } };
  const body = encoder.encode(renderJson(value, call.pretty));
  const reply: JsonReply = { meta, body, isEmpty: isEmptyJson(value) };
  return { kind: 'json', reply };
}

/** Uses the error message of Go's net/rpc. */
export function unknownEndpoint(name: string): ConsulError {
  return badRequest(`rpc: can't find method ${name}`);
}
