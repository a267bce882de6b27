/**
 * Runs several gateway worker processes on one port. The primary serves no requests; it holds the shared rate
 * limits and aggregates metrics.
 */

import cluster, { type Worker } from 'node:cluster';
import { type RateLimit, TokenBucket } from '../../../shared/async/token-bucket.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { type Clock, repeat } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { onUnhandledRejections } from '../../../shared/node/unhandled-rejections.ts';
import type { MetricFamily } from '../../../shared/telemetry/telemetry-export.ts';
import { counterFamilies, createCounters } from '../../counters.ts';
import type { Lease, SharedBuckets } from '../../rate-limiter.ts';
import type { GatewaySettings } from '../../settings.ts';

type IpcRequest =
  | { readonly type: 'take'; readonly key: string; readonly limit: RateLimit; readonly wanted: number }
  /** Requests the metrics of all other processes. */
  | { readonly type: 'others' }
  /** Requests the receiving worker's metrics. */
  | { readonly type: 'counts' }
  /** Tests the channel. A worker sends it regularly, and the primary responds with its own. */
  | { readonly type: 'ping' };

type Message =
  | { readonly id: number; readonly request: IpcRequest }
  | { readonly id: number; readonly reply: unknown };

/** Sent by a process when all of its listeners are open. */
export const STARTED = 'started';

/** The environment variable with a worker's number, such as `2/4`, which its replacement inherits. */
export const PROCESS_SLOT = 'PROCONSUL_PROCESS_SLOT';

const IPC_TIMEOUT_MS = 1000;
const MAX_KEYS = 100_000;
const RESTART_MS = 1000;
const PING_MS = 2000;
const MAX_MISSED_PINGS = 3;
/** Calls beyond this many pending ones resolve to undefined immediately. */
const MAX_PENDING = 10_000;

/** Bidirectional IPC calls. A call that times out resolves to undefined. */
class IpcChannel {
  readonly #peer: Worker;
  readonly #clock: Clock;
  readonly #pending = new Map<number, (reply: unknown) => void>();
  #lastId = 0;
  #missedPings = 0;
  #isPinging = false;
  #hasLostMessage = false;

  /** @param peer the worker's handle, in either the primary or the worker itself */
  constructor(peer: Worker, clock: Clock, reply: (request: IpcRequest) => unknown) {
    this.#peer = peer;
    this.#clock = clock;
    // This class sends with a callback, so a failed write was one of the cluster module's.
    peer.on('error', ({ syscall }: NodeJS.ErrnoException) => {
      this.#hasLostMessage ||= syscall === 'write';
    });
    // Node drops a connection for which the worker has no free descriptor, and has no public event for that.
    peer.process.on('internalMessage', ({ cmd }: { readonly cmd: string }) => {
      this.#hasLostMessage ||= cmd === 'NODE_HANDLE_NACK';
    });
    peer.on('message', async (message: Message | typeof STARTED) => {
      if (message === STARTED) return;
      if ('request' in message) {
        const response = { id: message.id, reply: await reply(message.request) };
        if (!this.#hasLostMessage) this.#send(response);
        return;
      }
      this.#missedPings = 0;
      this.#pending.get(message.id)?.(message.reply);
    });
  }

  /**
   * Once a message of the cluster module is lost, often without an error, the worker never gets another connection.
   * Call this only after hearing from the peer. A stopped one then misses no pings, and a slow one replies late.
   */
  async isBroken(): Promise<boolean> {
    if (this.#isPinging) return false;
    this.#isPinging = true;
    this.#missedPings++;
    await this.call({ type: 'ping' });
    this.#isPinging = false;
    return this.#hasLostMessage || this.#missedPings >= MAX_MISSED_PINGS;
  }

  call(request: IpcRequest): Promise<unknown> {
    if (this.#pending.size >= MAX_PENDING) return Promise.resolve(undefined);
    const id = ++this.#lastId;
    return new Promise((resolve) => {
      const settle = (reply: unknown) => {
        this.#pending.delete(id);
        timeout.cancel();
        resolve(reply);
      };
      const timeout = this.#clock.setTimer(IPC_TIMEOUT_MS, () => settle(undefined));
      this.#pending.set(id, settle);
      this.#send({ id, request });
    });
  }

  #send(message: Message): void {
    // If the message is lost, its call times out.
    this.#peer.send(message, () => undefined);
  }
}

/** State that a worker shares with the other workers. */
export interface Siblings {
  readonly buckets: SharedBuckets;
  /** Adds the other workers' metrics to `own`. */
  total(own: readonly MetricFamily[]): Promise<readonly MetricFamily[]>;
}

/** @param own returns this process's current metrics */
export function connectToPrimary(self: Worker, own: () => readonly MetricFamily[], clock: Clock): Siblings {
  const channel = new IpcChannel(self, clock, ({ type }) => type === 'ping' || own());
  repeat(clock, PING_MS, () => void channel.call({ type: 'ping' }));
  return {
    buckets: {
      take: async (key, limit, wanted) =>
        (await channel.call({ type: 'take', key, limit, wanted })) as Lease | undefined,
    },
    async total(families) {
      const others = (await channel.call({ type: 'others' })) as
        | readonly (readonly MetricFamily[])[]
        | undefined;
      return (others ?? []).reduce(sumOf, families);
    },
  };
}

/** Divides the limits that apply to the whole gateway among its processes. Agents limit connections per address. */
export function settingsPerProcess(settings: GatewaySettings, processes: number): GatewaySettings {
  const share = (total: number) => Math.max(1, Math.floor(total / processes));
  return {
    ...settings,
    maxConnections: share(settings.maxConnections),
    maxBlockingQueries: share(settings.maxBlockingQueries),
    maxHeldPerAddress: settings.maxHeldPerAddress && share(settings.maxHeldPerAddress),
    uploadBudgetBytes: share(settings.uploadBudgetBytes),
  };
}

/**
 * Supervises the workers. Resolves to 0 after a requested shutdown, or to the exit status of a worker that
 * failed to start.
 */
export async function runProcesses(count: number, clock: Clock, logger: Logger): Promise<number> {
  const channels = new Map<Worker, IpcChannel>();
  const buckets = new LruCache<string, TokenBucket>(MAX_KEYS);
  const ended = Promise.withResolvers<number>();
  const counters = createCounters();
  onUnhandledRejections((rejections) => counters.rejections.add('logged', rejections));
  let isStopping = false;
  let hasStarted = false;
  /** Exit status of the first worker that failed to start. */
  let failure = 0;
  const reply = async (request: IpcRequest, from: Worker): Promise<unknown> => {
    if (request.type === 'take') {
      const { key, limit, wanted } = request;
      const bucket = buckets.get(key) ?? buckets.put(key, new TokenBucket(limit));
      return { got: bucket.take(clock.monotonicMs(), wanted), waitMs: bucket.waitMs };
    }
    const others = [...channels].filter(([worker]) => worker !== from);
    const counts = await Promise.all(others.map(([, channel]) => channel.call({ type: 'counts' })));
    return [counterFamilies(counters), ...counts.filter((each) => each !== undefined)];
  };
  const onExit = (slot: number, status: number) => {
    if (!isStopping && hasStarted) {
      logger.error('worker process exited; restarting it', { status });
      clock.setTimer(RESTART_MS, () => isStopping || start(slot), true);
    } else if (!isStopping) {
      failure = status || 1;
      stop();
    } else if (channels.size === 0) ended.resolve(failure);
  };
  const supervise = (worker: Worker, slot: number) => {
    let isServing = false;
    let isReplaced = false;
    // Not the `listening` event: the DNS port may be bound and the HTTP port then turn out to be taken.
    worker.on('message', (message: unknown) => {
      isServing ||= message === STARTED;
      hasStarted ||= isServing;
    });
    const replaceIfBroken = async (): Promise<void> => {
      if (!(await channel.isBroken()) || isStopping || isReplaced || worker.isDead()) return;
      logger.error('a message to or from a worker process was lost; stopping it');
      isReplaced = worker.process.kill(isServing ? 'SIGTERM' : 'SIGKILL');
    };
    const channel = new IpcChannel(worker, clock, (request) =>
      request.type === 'ping' ? replaceIfBroken() : reply(request, worker),
    );
    channels.set(worker, channel);
    worker.on('exit', (status) => {
      channels.delete(worker);
      onExit(slot, status);
    });
  };
  const start = (slot: number) => {
    const failed = (error: unknown) => {
      logger.error('failed to start a worker process', { error: messageOf(error) });
      onExit(slot, 1);
    };
    // Node throws some errors, and emits others without an `exit` event.
    try {
      const worker = cluster.fork({ [PROCESS_SLOT]: `${slot}/${count}` });
      if (worker.process.pid === undefined) worker.once('error', failed);
      else supervise(worker, slot);
    } catch (error) {
      failed(error);
    }
  };
  const stop = () => {
    isStopping = true;
    // Ctrl-C already sent SIGINT to every worker, and a second SIGINT would skip draining.
    for (const worker of channels.keys()) worker.process.kill('SIGTERM');
    if (channels.size === 0) ended.resolve(failure);
  };
  process.on('SIGHUP', () => {
    for (const worker of channels.keys()) worker.process.kill('SIGHUP');
  });
  process.on('SIGINT', stop);
  process.on('SIGTERM', stop);
  for (let slot = 1; slot <= count && !isStopping; slot++) start(slot);
  return ended.promise;
}

function sumOf(a: readonly MetricFamily[], b: readonly MetricFamily[]): readonly MetricFamily[] {
  return a.map((family) => {
    const values = new Map(family.values);
    const more = b.find(({ name }) => name === family.name)?.values ?? [];
    for (const [label, value] of more) {
      const known = values.get(label) ?? 0;
      values.set(label, family.isCommon ? Math.min(known, value) : known + value);
    }
    return { ...family, values: [...values] };
  });
}
