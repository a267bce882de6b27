/** A client agent's backend, which sends every request to a server discovered through gossip. */

import { chain, type MaybePromise } from '../../shared/async/maybe-promise.ts';
import type { Signal } from '../../shared/async/signal.ts';
import { randomInt, sleep, type Timer } from '../../shared/env.ts';
import { ConsulError, noKnownServers, toConsulError } from '../../shared/errors.ts';
import { ALLOW_ALL_RESOLVER } from '../acl/caller-resolver.ts';
import { createTokenEpochs } from '../acl/token-epochs.ts';
import { type Counter, defineMetric } from '../lib/metric-definitions.ts';
import { Metrics } from '../lib/metrics.ts';
import { activeTraceparent, traced } from '../lib/telemetry.ts';
import { type CallOptions, type JsonReply, type ReadOptions, type ReadReply, signalOf } from './backend.ts';
import type { ClientBackend, ClientBackendOptions } from './client-options.ts';
import { ConnectionPool } from './connection-pool.ts';
import type { ReadEndpoint, WriteEndpoint } from './endpoint.ts';
import { FollowedReads } from './followed-reads.ts';
import { DEFAULT_HOLD_MS, Hold } from './hold.ts';
import { LeaderRoute } from './leader-route.ts';
import { type RpcReply, type RpcRequest, requestOf, type Writer } from './messages.ts';
import { PendingCalls, REROUTED } from './pending-calls.ts';
import { NO_RATE_LIMIT, type RateLimit, RateLimiter } from './rate-limiter.ts';
import { isTransportFailure, type RetryKind, wasInterrupted } from './rpc-errors.ts';
import { describeServer, serverMember } from './server-members.ts';
import { ServerRotation } from './server-rotation.ts';
import { type CountServiceQuery, isEmptyList, serviceQueryCounter } from './service-query-metrics.ts';
import {
  remoteSnapshots,
  type SavedSnapshot,
  type SnapshotOptions,
  type SnapshotRequest,
} from './snapshots.ts';

export type { ClientBackend, ClientBackendOptions } from './client-options.ts';

/** Consul's clients move to another server every two to three minutes. */
const REBALANCE_MIN_MS = 120_000;
const REBALANCE_SPREAD_MS = 60_000;
/** Approximate server CPU time for one agent's TLS handshake and first requests. */
const HANDSHAKE_COST_MS = 3;
const AGENTS_WITHOUT_BACKOFF = 128;
/** The shortest interval between checks of the standby connection. */
const STANDBY_CHECK_MS = 15_000;
const FAILURE_LOG_INTERVAL_MS = 1000;

const calls = (name: string, help: string) => defineMetric('counter', name, 'calls', help);
const CALLS = calls('client.rpc', 'RPCs from this client agent to servers.');
const FAILED = calls('client.rpc.failed', 'Failed RPCs from this client agent to servers.');
const EXCEEDED = calls('client.rpc.exceeded', 'RPCs rejected by `limits.rpc_rate`.');

export function createClientBackend(options: ClientBackendOptions): ClientBackend {
  return new RemoteBackend(options);
}

class RemoteBackend implements ClientBackend {
  readonly #options: ClientBackendOptions;
  readonly #pool: ConnectionPool;
  readonly #servers: ServerRotation;
  readonly #holdMs: number;
  readonly #calls: Counter;
  readonly #failures: Counter;
  readonly #refusals: Counter;
  readonly #countServiceQuery: CountServiceQuery;
  readonly #rate: RateLimiter;
  readonly #followed: FollowedReads;
  readonly #route: LeaderRoute;
  readonly #pending: PendingCalls;
  #writer: Writer | undefined;
  #unsubscribe: (() => void) | undefined;
  #rebalanceTimer: Timer | undefined;
  #standbyTimer: Timer | undefined;
  #quietUntilMs = Number.NEGATIVE_INFINITY;

  constructor(options: ClientBackendOptions) {
    this.#options = options;
    this.#pool = new ConnectionPool(options.env, options.network, options.lan, () => this.#backlogMs());
    this.#pool.keepTo(options.cluster);
    this.#servers = new ServerRotation(options.env);
    this.#holdMs = options.rpcHoldTimeoutMs ?? DEFAULT_HOLD_MS;
    const metrics = options.metrics ?? new Metrics();
    this.#calls = metrics.counter(CALLS);
    this.#failures = metrics.counter(FAILED);
    this.#refusals = metrics.counter(EXCEEDED);
    this.#countServiceQuery = serviceQueryCounter(metrics);
    this.#rate = new RateLimiter(options.rateLimit ?? NO_RATE_LIMIT, options.env.clock);
    this.#followed = new FollowedReads(
      options.env,
      (endpoint, args, read) => this.read(endpoint, args, read),
      createTokenEpochs(options.callers ?? ALLOW_ALL_RESOLVER, options.env.clock),
    );
    this.#pending = new PendingCalls(options.env.clock, () => this.#route.suspect());
    this.#route = new LeaderRoute({
      env: options.env,
      servers: this.#servers,
      call: (address, request, signal) => this.#pool.call(address, request, signal),
      backlogMs: () => this.#backlogMs(),
      onConfirmed: (address, isProbed) => this.#pending.moveTo(address, isProbed),
    });
  }

  start(): void {
    this.#refresh();
    this.#unsubscribe = this.#options.lan.subscribe(({ kind }) => {
      if (kind !== 'user') this.#refresh();
    });
    this.#armRebalance();
    this.#armStandby();
  }

  stop(): void {
    this.#unsubscribe?.();
    this.#rebalanceTimer?.cancel();
    this.#standbyTimer?.cancel();
    this.#standbyTimer = undefined;
    this.#followed.stop();
    this.#route.stop();
    this.#pending.stop();
    this.#pool.close();
  }

  setRateLimit(limit: RateLimit): void {
    this.#rate.limit = limit;
  }

  knownServers(): number {
    return this.#servers.size;
  }

  async read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions,
  ): Promise<ReadReply<Result>> {
    const reply = await this.#call(requestOf('read', endpoint.name, args, options), signalOf(options));
    if (reply.kind !== 'read') throw unexpected();
    // The endpoint's name fixes the type of its result.
    return reply.reply as ReadReply<Result>;
  }

  async readJson<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions & { readonly pretty: boolean },
  ): Promise<JsonReply> {
    const request = requestOf('json', endpoint.name, args, options, options.pretty);
    const reply = await this.#call(request, signalOf(options));
    if (reply.kind !== 'json') throw unexpected();
    return reply.reply;
  }

  /** Serves frequent reads from cache; see `FollowedReads`. */
  readLocal<Args, Result, Summary = Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    token: string,
    read?: (options: ReadOptions) => Promise<ReadReply<Summary>>,
  ): MaybePromise<ReadReply<Result | Summary> | undefined> {
    return chain(this.#followed.get(endpoint, args, token, read), (reply) => {
      // No server sees this read.
      if (reply !== undefined) this.#countServiceQuery(endpoint.name, args, isEmptyList(reply.value));
      const { lostForMs } = this.#route;
      // A server that has lost the leader sends no update, so the stored metadata would hide the response's age.
      if (reply === undefined || lostForMs <= reply.meta.lastContactMs) return reply;
      return { ...reply, meta: { ...reply.meta, knownLeader: false, lastContactMs: lostForMs } };
    });
  }

  async write<Args, Result>(
    endpoint: WriteEndpoint<Args, Result>,
    args: Args,
    options: CallOptions,
  ): Promise<Result> {
    const request = requestOf('write', endpoint.name, args, options);
    this.#route.countWrite();
    const reply = await (options.isInterruptible
      ? this.#writeInterruptibly(request, options.signal)
      : this.#call(request, options.signal));
    if (reply.kind !== 'write') throw unexpected();
    // The endpoint's name fixes the type of its result.
    return reply.result as Result;
  }

  saveSnapshot(snapshotOptions: SnapshotOptions): Promise<SavedSnapshot> {
    const request: SnapshotRequest = { ...snapshotOptions, kind: 'save', isForwarded: false };
    return this.#withFailover('Snapshot.Save', 'write', (address) =>
      remoteSnapshots(address, this.#pool).save(request),
    );
  }

  async restoreSnapshot(
    snapshotOptions: SnapshotOptions,
    archive: AsyncIterable<Uint8Array>,
  ): Promise<string[]> {
    const request: SnapshotRequest = { ...snapshotOptions, kind: 'restore', isForwarded: false };
    // A server rejects the request before the upload starts, so it can be retried on another.
    const target = await this.#withFailover('Snapshot.Restore', 'write', (address) =>
      remoteSnapshots(address, this.#pool).restore(request),
    );
    return target.take(archive);
  }

  #call(request: RpcRequest, signal: Signal | undefined): Promise<RpcReply> {
    const { clock } = this.#options.env;
    const endMs = clock.monotonicMs() + request.waitMs;
    const send = (address: string) =>
      this.#send(address, { ...request, waitMs: Math.max(0, endMs - clock.monotonicMs()) }, signal);
    return this.#withFailover(request.name, retryKindOf(request), send, request.minIndex > 0, signal);
  }

  #writeInterruptibly(request: RpcRequest, signal: Signal | undefined): Promise<RpcReply> {
    const send = async (address: string) => {
      this.#writer ??= { id: randomInt(this.#options.env.random, Number.MAX_SAFE_INTEGER), epoch: 0 };
      const writer = this.#writer;
      try {
        return await this.#send(address, { ...request, writer }, signal);
      } catch (error) {
        const isAbandoned = signal?.aborted === true || wasInterrupted(error);
        if (isAbandoned && writer === this.#writer) this.#writer = { ...writer, epoch: writer.epoch + 1 };
        throw error;
      }
    };
    return this.#withFailover(request.name, 'write', send, false, signal);
  }

  /** Tries servers in turn until one responds, an error is not retryable, or the hold timeout expires. */
  async #withFailover<T>(
    method: string,
    retryAs: RetryKind,
    send: (address: string) => Promise<T>,
    isBlocking = false,
    signal?: Signal,
  ): Promise<T> {
    const { clock } = this.#options.env;
    const hold = new Hold(this.#options.env, this.#holdMs, isBlocking);
    let attempts = 0;
    for (;;) {
      const confirmation = this.#route.ready();
      if (confirmation !== undefined) await confirmation;
      const server = this.#servers.current();
      if (server === undefined) {
        this.#options.log.warn('No servers available');
        throw hold.reported(noKnownServers());
      }
      hold.beginAttempt();
      this.#calls.add();
      if (!this.#rate.allows()) {
        this.#refusals.add();
        throw hold.reported(new ConsulError('rate-limited', 429, 'RPC rate limit exceeded'));
      }
      try {
        return await send(server.address);
      } catch (thrown) {
        if (signal?.aborted) throw signal.reason;
        const error = toConsulError(thrown);
        if (error === REROUTED) {
          if (!isBlocking) hold.checkRetry(error, retryAs);
          continue;
        }
        if (isTransportFailure(error)) this.#onServerFailed(server.address, method, error);
        // This server alone may be cut off from the leader.
        else if (error.code === 'no-leader') this.#route.suspect();
        hold.checkRetry(error, retryAs);
      }
      attempts++;
      // Back off only after every server has failed.
      if (attempts % Math.max(1, this.#servers.size) === 0) await sleep(clock, hold.pauseMs(), signal);
    }
  }

  #send(address: string, request: RpcRequest, signal: Signal | undefined): Promise<RpcReply> {
    const attributes = { 'rpc.method': request.name, 'server.address': address };
    return traced('rpc.client', 'client', attributes, () =>
      this.#pending.run(address, request, signal, (attempt) =>
        this.#pool.call(
          address,
          {
            ...request,
            clientAddress: this.#options.scheduler?.current?.address,
            traceparent: activeTraceparent(),
          },
          attempt,
        ),
      ),
    );
  }

  #onServerFailed(address: string, method: string, error: ConsulError): void {
    this.#servers.failed(address);
    this.#failures.add();
    // Every pending call retries several times per second during an outage.
    const nowMs = this.#options.env.clock.monotonicMs();
    if (nowMs < this.#quietUntilMs) return;
    this.#quietUntilMs = nowMs + FAILURE_LOG_INTERVAL_MS;
    // The remaining servers are busy with the failed one's agents, so the next standby connection waits.
    if (this.#standbyTimer !== undefined) this.#armStandby();
    this.#options.log.warn('RPC failed to server', { method, server: address, error: error.message });
  }

  #refresh(): void {
    const before = this.#servers.addresses();
    const alive = this.#options.lan
      .members()
      .filter((member) => member.status === 'alive')
      .map(serverMember)
      .filter((server) => server !== undefined)
      .filter((server) => server.datacenter === this.#options.datacenter);
    for (const server of this.#servers.update(alive)) {
      this.#options.log.info('adding server', { server: describeServer(server) });
    }
    const now = new Set(this.#servers.addresses());
    // A paused process keeps its connections open, so probe it to fail the pending requests.
    for (const address of before) if (!now.has(address)) this.#pool.probe(address);
  }

  #armRebalance(): void {
    const delayMs = REBALANCE_MIN_MS + this.#options.env.random.next() * REBALANCE_SPREAD_MS;
    this.#rebalanceTimer = this.#options.env.clock.setTimer(delayMs, () => {
      void this.#route.rebalance();
      this.#armRebalance();
    });
  }

  /** Keeps a connection to the next server open, so that a server failure causes no burst of TLS handshakes. */
  #armStandby(): void {
    const { clock, random } = this.#options.env;
    const delayMs = (STANDBY_CHECK_MS + this.#backlogMs()) * (1 + random.next());
    this.#standbyTimer?.cancel();
    this.#standbyTimer = clock.setTimer(delayMs, () => {
      const standby = this.#servers.standby();
      if (standby !== undefined) this.#pool.connect(standby.address);
      this.#armStandby();
    });
  }

  /** The time that a server needs to accept connections from all agents. */
  #backlogMs(): number {
    const agents = this.#options.clusterSize?.() ?? this.#options.lan.members().length;
    return Math.max(0, agents - AGENTS_WITHOUT_BACKOFF) * HANDSHAKE_COST_MS;
  }
}

function retryKindOf({ kind, requestId }: RpcRequest): RetryKind {
  if (kind !== 'write') return 'read';
  return requestId === undefined ? 'write' : 'keyed-write';
}

function unexpected(): ConsulError {
  return new ConsulError('internal', 500, 'unexpected response from server');
}
