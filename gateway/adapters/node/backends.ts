/** Outbound connections on Node: to the agents and to Redis. */

import { isIP } from 'node:net';
import { Redis } from 'ioredis';
import { buildConnector } from 'undici';
import type { Clock } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import {
  createEmbeddedState,
  createRedisBuckets,
  createRedisLink,
  createRedisState,
} from '../../cache/redis.ts';
import { createMemoryState, type SharedState } from '../../cache/store.ts';
import type { Runtime } from '../../services.ts';
import type { GatewaySettings } from '../../settings.ts';
import { getter } from '../../upstream/pool-poller.ts';
import type { Transport } from '../../upstream/transport.ts';
import { createUndiciTransport } from '../../upstream/undici-transport.ts';
import { createWireTransport } from '../../upstream/wire-transport.ts';
import { type AutoEncryptTrust, createAutoEncryptTrust } from './auto-encrypt.ts';
import { type AgentsTls, readAgentsTls } from './tls-identity.ts';

export interface NodeTransport extends Transport {
  /** Applies to new connections; established ones stay open. */
  setTls(tls: AgentsTls): void;
}

const CONNECT_TIMEOUT_MS = 2000;
const STORE_BYTES = 64 * 1024 * 1024;
const REDIS_TIMEOUT_MS = 500;

/** @throws SettingsError if a certificate file is unusable */
export function openTransport(settings: GatewaySettings, clock: Clock): NodeTransport {
  const connectorFor = (tls: AgentsTls) =>
    buildConnector({ ...tls, allowH2: false, timeout: CONNECT_TIMEOUT_MS });
  let configured = readAgentsTls(settings);
  let connector = connectorFor(configured);
  let trust: AutoEncryptTrust | undefined;
  const connect: buildConnector.connector = (target, callback) => {
    if (trust === undefined) return connector(target, callback);
    // A connector of its own resumes no TLS session, which would skip the identity check.
    void trust(`${target.protocol}//${target.host}`, configured)
      .then((tls) => (tls === undefined ? connector : connectorFor(tls))(target, callback))
      .catch((error: Error) => callback(error, null));
  };
  const options = { ...settings, connectTimeoutMs: CONNECT_TIMEOUT_MS, connect, clock };
  const fallback = createUndiciTransport(options);
  const transport = settings.mux ? createWireTransport({ ...options, fallback }) : fallback;
  return {
    ...transport,
    usePool: (pool) => {
      if (settings.nodesAutoEncrypt)
        trust = createAutoEncryptTrust(pool, getter({ token: '', transport }), clock);
    },
    setTls: (tls) => {
      configured = tls;
      connector = connectorFor(tls);
    },
  };
}

export function openRedis(
  url: string,
  clock: Clock,
  logger: Logger,
): Pick<Runtime, 'sharedState' | 'sharedBuckets' | 'redis'> {
  const host = URL.parse(url)?.hostname.replace(/^\[|\]$/g, '') ?? '';
  const client = new Redis(url, {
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

/** The store of a gateway without `REDIS_URL`. */
export async function openEmbeddedRedis(): Promise<SharedState> {
  const { default: RedisMock } = await import('ioredis-mock');
  return createEmbeddedState(new RedisMock(), STORE_BYTES);
}
