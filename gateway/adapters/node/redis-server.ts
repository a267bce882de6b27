/** The connection to the Redis server of `REDIS_URL`. */

import { isIP } from 'node:net';
import { Redis } from 'ioredis';
import type { Clock } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { createRedisBuckets, createRedisLink, createRedisState } from '../../cache/redis.ts';
import { createMemoryState } from '../../cache/store.ts';
import type { Runtime } from '../../services.ts';
import { STORE_BYTES } from './backends.ts';

const REDIS_TIMEOUT_MS = 500;
const RETRY_STEP_MS = 50;
const MAX_RETRY_DELAY_MS = 2000;

export function openRedis(
  url: string,
  clock: Clock,
  logger: Logger,
): Pick<Runtime, 'sharedState' | 'sharedBuckets' | 'redis'> {
  const host = URL.parse(url)?.hostname.replace(/^\[|\]$/g, '') ?? '';
  const client = new Redis(url, {
    // Some proxies refuse the handshake of RESP3, and no command needs it.
    protocol: 2,
    retryStrategy: (attempts) => Math.min(attempts * RETRY_STEP_MS, MAX_RETRY_DELAY_MS),
    enableOfflineQueue: false,
    maxRetriesPerRequest: 1,
    commandTimeout: REDIS_TIMEOUT_MS,
    // Drops the connection to a frozen server, so that commands fail at once until it responds again.
    socketTimeout: REDIS_TIMEOUT_MS,
    // After a failover, the host name leads to the new primary.
    reconnectOnError: ({ message }) => message.includes('READONLY'),
    ...(url.startsWith('rediss:') && isIP(host) === 0 && { tls: { servername: host } }),
  });
  const log = logger.named('redis');
  client.on('ready', () => void reportUnsupportedMode(client, log));
  const redis = createRedisLink(client, log);
  const local = createMemoryState(STORE_BYTES, () => clock.monotonicMs());
  return { sharedState: createRedisState(redis, local), sharedBuckets: createRedisBuckets(redis), redis };
}

async function reportUnsupportedMode(client: Redis, logger: Logger): Promise<void> {
  // The Redis user may lack permission for INFO, and the link reports connection failures.
  const info = await client.info('server').catch(() => '');
  const mode = /^(?:redis|server)_mode:(sentinel|cluster)/m.exec(info)?.[1];
  if (mode !== undefined)
    logger.error('REDIS_URL must name a standalone primary: Sentinel and Redis Cluster are not supported', {
      mode,
    });
}
