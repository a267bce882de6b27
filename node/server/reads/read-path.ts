/** Routes a read to the local state, the leader or another datacenter, according to its consistency mode. */

import { BurstPacer, TURN_BATCH } from '../../../shared/async/burst-pacer.ts';
import { chain, isPromise, type MaybePromise } from '../../../shared/async/maybe-promise.ts';
import type { Env } from '../../../shared/env.ts';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import { isEmptyJson, renderJson } from '../../../shared/formats/json.ts';
import type { Scheduler } from '../../../shared/load/scheduler.ts';
import { type Caller, TRUSTED } from '../../acl/caller.ts';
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
import type { Admission, Guard } from '../access/guard.ts';
import type { AnyReadHandler } from '../handlers.ts';
import type { HomeRouter } from '../home-routing.ts';
import { type Leadership, notLeader } from '../leadership.ts';
import type { LiveRead } from '../local-endpoints.ts';
import type { RetryPolicy, Routing } from '../routing.ts';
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

  /**
   * Rejects with a `ConsulError` or the signal's reason. A stale read passes no async function, because each frame would
   * add half a kilobyte to a blocking query.
   */
  serve(given: ReadCall): Promise<ReadRpcReply> {
    try {
      return Promise.resolve(this.#route(this.#options.routing.routeHome(given, this.#options.homeRouter)));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  #route(call: ReadCall): MaybePromise<ReadRpcReply> {
    const { handlers, liveReads, routing } = this.#options;
    const live = liveReads.get(call.name);
    if (live === undefined && !handlers.has(call.name)) throw unknownEndpoint(call.name);
    if (!routing.isOwn(call.datacenter) && live?.isPerDatacenter !== false)
      return routing.viaDatacenter(
        call.datacenter,
        (address) => this.#forward(address, call, false),
        retryPolicyOf(call),
      );
    return call.name === statusLeader.name && call.minIndex > 0
      ? this.#whileLeaderIsKnown(call).then(() => this.#inDatacenter(call, live))
      : this.#inDatacenter(call, live);
  }

  #inDatacenter(call: ReadCall, live: LiveRead | undefined): MaybePromise<ReadRpcReply> {
    if (live?.needsLeader === false) return this.#live(live, call, this.#meta(LIVE_INDEX));
    const endMs = this.#nowMs() + call.waitMs;
    const isStale = call.consistency === 'stale' && (this.#mayServeStale(call) || this.#isDiagnosis(call));
    if (!isStale) return this.#viaLeader(call, endMs);
    return live ? this.#live(live, call, this.#meta(LIVE_INDEX)) : this.#stale(call, endMs);
  }

  /** @param endMs the monotonic end of the wait */
  #viaLeader(call: ReadCall, endMs: number): Promise<ReadRpcReply> {
    if (call.isForwarded) return this.#asLeader(call);
    const left = () => ({ ...call, waitMs: Math.max(0, endMs - this.#nowMs()) });
    return this.#options.routing.viaLeader(
      () => this.#asLeader(left()),
      (address) =>
        this.#isConfirmable(call) ? this.#afterReadIndex(call) : this.#forward(address, left(), true),
      retryPolicyOf(call),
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

  /** Operators need the list of peers most when no leader has been seen since the start. */
  #isDiagnosis({ maxStaleMs, name }: ReadCall): boolean {
    const { leaderAddress } = this.#options.leadership;
    return name === operatorRaftConfiguration.name && maxStaleMs === undefined && leaderAddress === '';
  }

  /** Turns to the leader if this server has fallen behind during the wait. */
  #stale(call: ReadCall, endMs: number): MaybePromise<ReadRpcReply> {
    const reply = (cached: CachedResult) =>
      this.#mayServeStale(call)
        ? replyOf(call, cached, this.#meta(cached.index))
        : this.#viaLeader(call, endMs);
    const evaluated = this.#evaluate(call, false);
    if (!isPromise(evaluated)) return reply(evaluated);
    return evaluated.then(reply, (error: unknown) => {
      if (error instanceof ConsulError && error.code === 'not-leader') return this.#viaLeader(call, endMs);
      throw error;
    });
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

  /** @throws ConsulError, synchronously or as a rejection */
  #evaluate(call: ReadCall, needsLeader: boolean, startMs = this.#nowMs()): MaybePromise<CachedResult> {
    const { handlers, readCache, guard } = this.#options;
    const { args, minIndex, name, token } = call;
    const handler = handlers.get(name);
    if (handler === undefined) throw unknownEndpoint(name);
    const measured = (result: CachedResult) => this.#measured(name, args, startMs, result);
    return chain(guard?.admit(name, args, token), (admitted) => {
      if (admitted?.response !== undefined) return measured(readCache.constant(admitted.response));
      if (minIndex === 0)
        return chain(readCache.current(handler, args, admitted?.view, call.requester), measured);
      return this.#block(handler, call, admitted, needsLeader, startMs);
    });
  }

  /** Evaluates the query again, with the rest of its wait, if the caller's permissions have changed. */
  #block(
    handler: AnyReadHandler,
    call: ReadCall,
    admitted: Admission | undefined,
    needsLeader: boolean,
    startMs: number,
  ): Promise<CachedResult> {
    const { readCache, guard } = this.#options;
    const caller = admitted?.caller;
    const wait = {
      minIndex: call.minIndex,
      waitMs: Math.max(0, startMs + call.waitMs - this.#nowMs()),
      needsLeader,
      signal: call.signal,
      permissionChange: caller && guard?.permissionChangeSignal(call.token, caller),
    };
    return readCache.block(handler, call.args, wait, admitted?.view).then(
      (result) =>
        chain(caller === undefined || this.#hasSamePermissions(call, caller), (isSame) =>
          isSame
            ? this.#measured(call.name, call.args, startMs, result)
            : this.#evaluate(call, needsLeader, startMs),
        ),
      async (error: unknown) => {
        if (error !== PERMISSIONS_CHANGED) throw error;
        await this.#reauthorizations.admit();
        return this.#evaluate(call, needsLeader, startMs);
      },
    );
  }

  /** The signal of a change may lag, and covers neither expiry nor a change in the primary datacenter. */
  #hasSamePermissions({ args, name, token }: ReadCall, caller: Caller): MaybePromise<boolean> {
    const { guard } = this.#options;
    if (guard?.isCurrent(token, caller)) return true;
    return chain(
      guard?.admit(name, args, token),
      (current) => current?.caller.authorizer === caller.authorizer,
    );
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

function retryPolicyOf({ minIndex, requester, signal }: ReadCall): RetryPolicy {
  return { as: 'read', isBlocking: minIndex > 0, requester, signal };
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
