/** Routes requests to the leader or to another datacenter, and retries them where that is safe. */

import { type BurstPacer, interruptionPacer } from '../../shared/async/burst-pacer.ts';
import { resultWithin } from '../../shared/async/result-within.ts';
import type { Signal } from '../../shared/async/signal.ts';
import type { Env } from '../../shared/env.ts';
import {
  type ConsulError,
  datacenterUnreachable,
  noPathToDatacenter,
  toConsulError,
} from '../../shared/errors.ts';
import type { Scheduler } from '../../shared/load/scheduler.ts';
import type { Counter } from '../lib/metric-definitions.ts';
import { activeTraceparent, traced } from '../lib/telemetry.ts';
import { type ReadOptions, signalOf } from '../rpc/backend.ts';
import type { ConnectionPool } from '../rpc/connection-pool.ts';
import { catalogListDatacenters } from '../rpc/endpoints.ts';
import { Hold } from '../rpc/hold.ts';
import { type RpcReply, type RpcRequest, requestOf } from '../rpc/messages.ts';
import { isTransportFailure, mayRetry, type RetryKind } from '../rpc/rpc-errors.ts';
import type { ServerMember } from '../rpc/server-members.ts';
import type { Datacenters } from './datacenters.ts';
import type { HomeRouter } from './home-routing.ts';
import { type Leadership, notLeader } from './leadership.ts';

/** Maximum servers of a remote datacenter tried per request. */
const MAX_REMOTE_ATTEMPTS = 3;
/** Well below a DNS client's timeout. */
const PEER_WAIT_MS = 500;
/** How long the other servers' lists of datacenters are cached. */
const PEER_DATACENTERS_MS = 5000;
const LIST_DATACENTERS = requestOf('read', catalogListDatacenters.name, {}, { datacenter: '', token: '' });

export interface RoutingOptions {
  readonly datacenter: string;
  readonly leadership: Leadership;
  readonly datacenters: Datacenters;
  readonly pool: ConnectionPool;
  readonly env: Env;
  readonly scheduler?: Scheduler | undefined;
  /** How long a request waits for a leader. */
  readonly holdMs: number;
  /** Counts the calls that go to another datacenter. */
  readonly crossDatacenter?: Counter;
}

/** A request's retry policy. */
export interface RetryPolicy extends Pick<ReadOptions, 'requester' | 'signal'> {
  readonly as: RetryKind;
  /** Whether an attempt may legitimately exceed the hold timeout. */
  readonly isBlocking?: boolean;
}

export class Routing {
  readonly #pacer: BurstPacer;
  readonly #options: RoutingOptions;
  #peerDatacenters: { readonly names: Promise<readonly unknown[]>; readonly expiresMs: number } | undefined;

  constructor(options: RoutingOptions) {
    this.#options = options;
    this.#pacer = interruptionPacer(options.env.clock);
  }

  isOwn(datacenter: string): boolean {
    return datacenter === '' || datacenter === this.#options.datacenter;
  }

  /** Redirects a local request to the datacenter that owns the object. */
  routeHome<C extends Pick<RpcRequest, 'args' | 'datacenter' | 'name'>>(
    call: C,
    home: HomeRouter | undefined,
  ): C {
    if (home === undefined || !this.isOwn(call.datacenter)) return call;
    return { ...call, datacenter: home(call.name, call.args) };
  }

  /**
   * Retries until a leader responds or the hold timeout expires.
   *
   * @param here handles the request if this server is the leader
   * @param forward sends the request to the leader's address
   */
  async viaLeader<T>(
    here: () => Promise<T>,
    forward: (address: string) => Promise<T>,
    policy: RetryPolicy,
  ): Promise<T> {
    const { env, holdMs, leadership } = this.#options;
    const hold = new Hold(env, holdMs, policy.isBlocking);
    for (;;) {
      hold.beginAttempt();
      try {
        if (leadership.isLeader) return await here();
        if (leadership.leaderAddress === '') throw notLeader();
        return await forward(leadership.leaderAddress);
      } catch (thrown) {
        hold.checkRetry(failureOf(thrown, signalOf(policy)), policy.as);
      }
      // Without a leader, only an election can make the next attempt succeed.
      const hasLeader = leadership.isLeader || leadership.leaderAddress !== '';
      await leadership.changed(hasLeader ? hold.pauseMs() : hold.leftMs(), signalOf(policy));
      if (policy.isBlocking) await this.#pacer.admit();
    }
  }

  /** Tries the servers of another datacenter until one is reached. */
  async viaDatacenter<T>(
    datacenter: string,
    send: (address: string) => Promise<T>,
    policy: RetryPolicy,
  ): Promise<T> {
    this.#options.crossDatacenter?.add();
    for (const address of this.#options.datacenters
      .remoteAddresses(datacenter)
      .slice(0, MAX_REMOTE_ATTEMPTS)) {
      try {
        return await send(address);
      } catch (thrown) {
        const error = failureOf(thrown, signalOf(policy));
        if (!isTransportFailure(error) || !mayRetry(error, policy.as)) throw error;
      }
    }
    const isKnown =
      this.#options.datacenters.isKnown(datacenter) || (await this.#knownToPeers()).includes(datacenter);
    throw isKnown ? datacenterUnreachable() : noPathToDatacenter();
  }

  /** Gossip tells a new server only of live members, so only its peers know a datacenter that had failed before. */
  #knownToPeers(): Promise<readonly unknown[]> {
    const { datacenters, env, pool } = this.#options;
    const nowMs = env.clock.monotonicMs();
    if (this.#peerDatacenters !== undefined && nowMs < this.#peerDatacenters.expiresMs)
      return this.#peerDatacenters.names;
    const ask = async ({ address }: ServerMember): Promise<unknown> => {
      // A server that does not respond must not turn every misspelled name into an outage.
      const reply = await resultWithin(
        env.clock,
        pool.call(address, LIST_DATACENTERS).catch(() => undefined),
        PEER_WAIT_MS,
        undefined,
      );
      return reply?.kind === 'read' ? reply.reply.value : [];
    };
    const alive = datacenters.localServers().filter(({ status }) => status === 'alive');
    const names = Promise.all(alive.length > 1 ? alive.map(ask) : []).then((lists) => lists.flat());
    this.#peerDatacenters = { names, expiresMs: nowMs + PEER_DATACENTERS_MS };
    return names;
  }

  /** @param isForwarded tells the receiver not to forward the request again */
  forward(address: string, request: RpcRequest, isForwarded: boolean, signal?: Signal): Promise<RpcReply> {
    const attributes = { 'rpc.method': request.name, 'server.address': address };
    return traced('rpc.forward', 'client', attributes, () =>
      this.#options.pool.call(
        address,
        {
          ...request,
          isForwarded,
          clientAddress: this.#options.scheduler?.current?.address,
          traceparent: activeTraceparent(),
        },
        signal,
      ),
    );
  }
}

/** @throws the signal's reason when it was aborted */
function failureOf(thrown: unknown, signal: Signal | undefined): ConsulError {
  signal?.throwIfAborted();
  return toConsulError(thrown);
}
