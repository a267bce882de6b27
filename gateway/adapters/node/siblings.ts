/** A worker's access to the state that the primary keeps for all processes of a gateway. */

import type { Worker } from 'node:cluster';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { type Clock, repeat } from '../../../shared/env.ts';
import type { Scheduler } from '../../../shared/load/scheduler.ts';
import type { MetricFamily } from '../../../shared/telemetry/telemetry-export.ts';
import type { SharedState } from '../../cache/store.ts';
import type { Lease, SharedBuckets } from '../../rate-limiter.ts';
import type { TotalMetrics } from '../../routes/health.ts';
import type { HeldElsewhere } from '../../routes/held-addresses.ts';
import { IPC_TIMEOUT_MS, IpcChannel } from './ipc-channel.ts';

export interface Siblings {
  readonly awaitConnection: Scheduler['awaitConnection'];
  readonly buckets: SharedBuckets;
  readonly heldElsewhere: HeldElsewhere;
  readonly state: SharedState;
  readonly total: TotalMetrics;
}

const PING_MS = 2000;
/** The longest that a stalled primary delays the handshakes of connections that it has already handed over. */
const FLUSH_TIMEOUT_MS = 50;
/** The primary may itself be waiting for a stalled worker. */
const TOTAL_TIMEOUT_MS = 5 * IPC_TIMEOUT_MS;
/** While this much is waiting for the primary, further values are not shared. */
const MAX_UNSENT_BYTES = 4 * 1024 * 1024;
const MAX_OUTDATED = { keys: 32_768, bytes: 4 * 1024 * 1024 };

/** @param own returns this process's current metrics */
export function connectToPrimary(self: Worker, own: () => readonly MetricFamily[], clock: Clock): Siblings {
  const channel = new IpcChannel(self, clock, ({ type }) => type === 'ping' || own());
  repeat(clock, PING_MS, () => void channel.call({ type: 'ping' }));
  return {
    // The primary hands over the next connection when the last one is acknowledged, which takes a round trip.
    awaitConnection: (callback) =>
      void channel.call({ type: 'flush' }, FLUSH_TIMEOUT_MS).then(() => setImmediate(callback)),
    buckets: {
      take: async (key, limit, wanted) =>
        (await channel.call({ type: 'take', key, limit, wanted })) as Lease | undefined,
    },
    heldElsewhere: {
      count: async (address, count) =>
        (await channel.call({ type: 'held', address, count })) as number | undefined,
      report: (address, count) => void channel.notify({ type: 'held', address, count }),
    },
    state: primaryState(channel, clock),
    total: async (families) =>
      (await channel.call({ type: 'total', own: families }, TOTAL_TIMEOUT_MS)) as MetricFamily[] | undefined,
  };
}

function primaryState(channel: IpcChannel, clock: Clock): SharedState {
  let unsentBytes = 0;
  /** The keys whose latest value was not sent, and when it expires. The primary's older one must not hide the local copy. */
  const outdatedUntilMs = new LruCache<string, number>(MAX_OUTDATED.keys, {
    maxBytes: MAX_OUTDATED.bytes,
    bytesOf: (_, key) => key.length,
  });
  return {
    get: async (key) => {
      if (clock.monotonicMs() < (outdatedUntilMs.get(key) ?? 0)) return undefined;
      const base64 = await channel.call({ type: 'get', key });
      return typeof base64 === 'string' ? Buffer.from(base64, 'base64') : undefined;
    },
    set: async (key, value, ttlMs) => {
      if (unsentBytes > MAX_UNSENT_BYTES) return void outdatedUntilMs.put(key, clock.monotonicMs() + ttlMs);
      outdatedUntilMs.delete(key);
      unsentBytes += value.length;
      await channel.notify({ type: 'set', key, base64: Buffer.from(value).toString('base64'), ttlMs });
      unsentBytes -= value.length;
    },
    delete: async (key) => void (await channel.call({ type: 'delete', key })),
    close: async () => undefined,
  };
}
