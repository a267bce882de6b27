/** What gateways share through Redis, last-known-good answers and rate limits: never a reason for a request to fail. */

import type { Logger } from '../../shared/log.ts';
import { hashed } from '../http/secrets.ts';
import type { SharedBuckets } from '../rate-limiter.ts';
import { createMemoryState, type SharedState } from './store.ts';

/** The few commands used, as ioredis and ioredis-mock have them. */
export interface RedisClient {
  getBuffer(key: string): Promise<Uint8Array | null>;
  set(key: string, value: Buffer, px: 'PX', ttlMs: number): Promise<unknown>;
  del(key: string): Promise<unknown>;
  eval(script: string, keyCount: number, ...args: (string | number)[]): Promise<unknown>;
  /** Ends the connection and the attempts to restore it. */
  disconnect(): void;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'ready', listener: () => void): unknown;
}

export interface RedisLink {
  /** @returns what the command says; undefined when Redis can't be asked or refuses. Never rejects */
  attempt<T>(command: (client: RedisClient) => Promise<T>): Promise<T | undefined>;
  /** Whether the last thing that was heard of Redis was a failure. */
  isDegraded(): boolean;
  close(): void;
}

/** All keys start so, that several products can share a Redis. */
const REDIS_PREFIX = 'proconsul:gateway:';

/** Commands in progress; beyond it Redis is passed over, so that a slow one can't pile up requests. */
const MAX_PENDING = 256;

/** Says once that Redis is gone and once that it is back. */
export function createRedisLink(client: RedisClient, logger: Logger): RedisLink {
  let isDegraded = false;
  let pending = 0;
  const degrade = (error: unknown) => {
    if (!isDegraded)
      logger.warn('Redis does not answer; last-known-good answers and rate limits stay in this process', {
        error: error instanceof Error ? error.message : String(error),
      });
    isDegraded = true;
  };
  const restore = () => {
    if (isDegraded) logger.info('Redis answers again');
    isDegraded = false;
  };
  client.on('error', degrade);
  client.on('ready', restore);
  return {
    attempt: async (command) => {
      if (pending >= MAX_PENDING) return undefined;
      pending++;
      try {
        const result = await command(client);
        restore();
        return result;
      } catch (error) {
        degrade(error);
        return undefined;
      } finally {
        pending--;
      }
    },
    isDegraded: () => isDegraded,
    close: () => client.disconnect(),
  };
}

/**
 * In Redis, behind a process-local copy. Redis down means a smaller memory, never a failed request.
 *
 * @param local what this process keeps by itself: asked when Redis can't be, or has nothing
 */
export function createRedisState(link: RedisLink, local: SharedState): SharedState {
  return {
    get: async (key) =>
      (await link.attempt((client) => client.getBuffer(REDIS_PREFIX + key))) ?? (await local.get(key)),
    set: async (key, value, ttlMs) => {
      const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
      const stored = link.attempt((client) => client.set(REDIS_PREFIX + key, bytes, 'PX', Math.ceil(ttlMs)));
      await local.set(key, value, ttlMs);
      await stored;
    },
    delete: async (key) => {
      await Promise.all([local.delete(key), link.attempt((client) => client.del(REDIS_PREFIX + key))]);
    },
    close: async () => {
      await local.close();
      link.close();
    },
  };
}

/** The same in a Redis of this process, which has no bound of its own: what the local copy pushes out goes there too. */
export function createEmbeddedState(link: RedisLink, maxBytes: number, nowMs: () => number): SharedState {
  const forget = (key: string) => void link.attempt((client) => client.del(REDIS_PREFIX + key));
  return createRedisState(link, createMemoryState(maxBytes, nowMs, forget));
}

/** Same arithmetic as `TokenBucket`, by the clock of Redis. A bucket that would be full by now is forgotten. */
const TAKE = `
local held = redis.call('HMGET', KEYS[1], 'tokens', 'at')
local rate, burst, wanted = tonumber(ARGV[1]), tonumber(ARGV[2]), tonumber(ARGV[3])
local time = redis.call('TIME')
local now = tonumber(time[1]) * 1000 + math.floor(tonumber(time[2]) / 1000)
local tokens, at = tonumber(held[1] or '') or burst, tonumber(held[2] or '') or now
tokens = math.min(burst, tokens + math.max(0, now - at) * rate / 1000)
local got = math.min(wanted, math.floor(tokens))
tokens = tokens - got
redis.call('HSET', KEYS[1], 'tokens', tostring(tokens), 'at', tostring(math.max(now, at)))
redis.call('PEXPIRE', KEYS[1], math.ceil(burst * 1000 / rate) + 1000)
return {got, math.max(0, math.ceil((1 - tokens) * 1000 / rate))}
`;

/** Token buckets that are taken from by one atomic script, so that several gateways keep one limit together. */
export function createRedisBuckets(link: RedisLink): SharedBuckets {
  return {
    take: async (key, { perSecond, burst }, wanted) => {
      const name = `${REDIS_PREFIX}limit:${hashed(key)}`;
      const reply = await link.attempt((client) => client.eval(TAKE, 1, name, perSecond, burst, wanted));
      const [got, waitMs] = Array.isArray(reply) ? reply : [];
      return typeof got === 'number' && typeof waitMs === 'number' ? { got, waitMs } : undefined;
    },
  };
}
