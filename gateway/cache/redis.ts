/**
 * Shares stale-if-error responses and rate limits between gateways through Redis. A Redis failure never fails
 * a request.
 */

import { LruCache } from '../../shared/collections/lru-cache.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { hashed } from '../http/secrets.ts';
import type { SharedBuckets } from '../rate-limiter.ts';
import { type SharedState, withLocalCopy } from './store.ts';

/** The subset of ioredis and ioredis-mock that the gateway uses. */
export interface RedisClient {
  get(key: string): Promise<string | null>;
  getBuffer(key: string): Promise<Uint8Array | null>;
  set(key: string, value: Buffer | string, px: 'PX', ttlMs: number): Promise<unknown>;
  del(key: string): Promise<unknown>;
  eval(script: string, keyCount: number, ...args: (string | number)[]): Promise<unknown>;
  /** Closes the connection and stops reconnecting. */
  disconnect(): void;
  on(event: 'error', listener: (error: Error) => void): unknown;
  on(event: 'ready', listener: () => void): unknown;
}

export interface RedisLink {
  /**
   * Never rejects.
   * @returns the command's result, or undefined if Redis is unavailable or returns an error
   */
  attempt<T>(command: (client: RedisClient) => Promise<T>): Promise<T | undefined>;
  /** Whether the most recent command or connection event was a failure. */
  isDegraded(): boolean;
  close(): void;
}

/** Namespaces all keys, so that other applications can share the Redis instance. */
const REDIS_PREFIX = 'proconsul:gateway:';

/** Redis is bypassed beyond this many pending commands, so that a slow instance cannot queue requests. */
const MAX_PENDING = 256;

/** Logs each outage and recovery once. */
export function createRedisLink(client: RedisClient, logger: Logger): RedisLink {
  let isDegraded = false;
  // A Redis Cluster node serves some keys and redirects the rest, so a success is not a recovery.
  let isSharded = false;
  let pending = 0;
  const degrade = (error: unknown) => {
    const message = messageOf(error);
    isSharded ||= message.startsWith('MOVED ');
    if (!isDegraded)
      logger.warn('Redis is unavailable; using process-local stale responses and rate limits', {
        error: message,
      });
    isDegraded = true;
  };
  const restore = () => {
    if (isDegraded) logger.info('Redis is available again');
    isDegraded = false;
    isSharded = false;
  };
  client.on('error', degrade);
  client.on('ready', restore);
  return {
    attempt: async (command) => {
      if (pending >= MAX_PENDING) return undefined;
      pending++;
      try {
        const result = await command(client);
        if (!isSharded) restore();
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
 * A Redis store with a process-local fallback.
 *
 * @param local read when Redis is unavailable or misses
 */
export function createRedisState(link: RedisLink, local: SharedState): SharedState {
  const shared: SharedState = {
    get: async (key) => (await link.attempt((client) => client.getBuffer(REDIS_PREFIX + key))) ?? undefined,
    set: async (key, value, ttlMs) => {
      const bytes = Buffer.from(value.buffer, value.byteOffset, value.byteLength);
      await link.attempt((client) => client.set(REDIS_PREFIX + key, bytes, 'PX', Math.ceil(ttlMs)));
    },
    delete: async (key) => void (await link.attempt((client) => client.del(REDIS_PREFIX + key))),
    close: async () => link.close(),
  };
  return withLocalCopy(shared, local);
}

/**
 * A store on the in-process Redis mock. The mock is unbounded, so an index of the value sizes decides on evictions.
 * Values are stored as text, because the mock copies a `Buffer` into a pooled allocation.
 */
export function createEmbeddedState(client: RedisClient, maxBytes: number): SharedState {
  const sizes = new LruCache<string, number>(Number.POSITIVE_INFINITY, {
    maxBytes,
    bytesOf: (size) => size,
    dispose: (_size, key) => void client.del(REDIS_PREFIX + key),
  });
  return {
    get: async (key) => {
      const text = sizes.get(key) === undefined ? null : await client.get(REDIS_PREFIX + key);
      return text === null ? undefined : Buffer.from(text, 'latin1');
    },
    set: async (key, value, ttlMs) => {
      if (!sizes.set(key, value.length).has(key)) return;
      const text = Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString('latin1');
      await client.set(REDIS_PREFIX + key, text, 'PX', Math.ceil(ttlMs));
    },
    delete: async (key) => void sizes.delete(key),
    close: async () => {
      sizes.clear();
      client.disconnect();
    },
  };
}

/** The `TokenBucket` algorithm on Redis's clock. A bucket expires once it would be full. */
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

/** Token buckets updated by an atomic script, so that several gateways enforce one limit. */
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
