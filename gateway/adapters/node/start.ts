/** Runs the gateway on Node: a listener for HTTP/1.1 and HTTP/2 over the app, undici towards the agents, Redis (or its mock) for shared state. */

import cluster from 'node:cluster';
import { getRequestListener, type Http2Bindings, type HttpBindings } from '@hono/node-server';
import { Redis } from 'ioredis';
import { type Env, realEnv, sleep } from '../../../shared/env.ts';
import type { Logger } from '../../../shared/log.ts';
import { createGateway, FAILED, type Gateway } from '../../app.ts';
import {
  createEmbeddedState,
  createRedisBuckets,
  createRedisLink,
  createRedisState,
} from '../../cache/redis.ts';
import { createMemoryState } from '../../cache/store.ts';
import { type Exchange, textResponse } from '../../http/message.ts';
import { maskedPath } from '../../http/secrets.ts';
import type { GatewayOptions } from '../../layers.ts';
import type { SharedBuckets } from '../../middleware/rate-limiter.ts';
import type { GatewaySettings } from '../../settings.ts';
import type { Transport } from '../../upstream/transport.ts';
import { createUndiciTransport } from '../../upstream/undici-transport.ts';
import { createWireTransport } from '../../upstream/wire-transport.ts';
import { openAccessFile } from './access-file.ts';
import { type Listener, openListener } from './listener.ts';
import { openNodeExchange } from './node-exchange.ts';
import { meetSiblings } from './processes.ts';
import { readAgentsTls, readTlsIdentity, type TlsIdentity } from './tls-identity.ts';
import { loadUiFiles } from './ui-assets.ts';

export interface StartGatewayOptions {
  readonly settings: GatewaySettings;
  readonly logger: Logger;
  readonly env?: Env;
}

export interface RunningGateway {
  /** `http://HOST:PORT` as bound; `https://` with a certificate. */
  readonly url: string;
  /**
   * Answers waits at once and everything else with `Connection: close`, stops listening after a quarter of `drainMs`
   * (at most a second), lets requests in progress finish for up to `drainMs`, then closes everything. Idempotent.
   */
  stop(): Promise<void>;
}

const CONNECT_TIMEOUT_MS = 2000;
const MEMORY_STATE_BYTES = 64 * 1024 * 1024;
const REDIS_TIMEOUT_MS = 500;
const DRAIN_CHECK_MS = 20;
/** How long a stopping gateway still accepts: balancers that ask once a second have heard by then. */
const MAX_LINGER_MS = 1000;

/** @throws the system's error when the address can't be bound, SettingsError when the certificate can't be used */
export async function startGateway({
  settings,
  logger,
  env = realEnv,
}: StartGatewayOptions): Promise<RunningGateway> {
  const tls = readTlsIdentity(settings);
  const accessFile =
    settings.accessLog === 'off' ? undefined : openAccessFile(settings.accessLogPath, env.clock, logger);
  const siblings = cluster.worker && meetSiblings(cluster.worker, () => gateway.metrics(), env.clock);
  const gateway: Gateway = createGateway({
    settings,
    transport: openTransport(settings, env),
    ...(await openShared(settings, env, logger, siblings?.buckets)),
    ...(siblings && { totalMetrics: (own) => siblings.total(own) }),
    openExchange: (_request, bindings) => {
      // What the listener of the framework always passes.
      const { incoming, outgoing } = bindings as HttpBindings | Http2Bindings;
      return openNodeExchange(incoming, outgoing);
    },
    accessLines: accessFile?.write,
    ui: settings.ui ? loadUiFiles(logger) : undefined,
    sharesWork: true,
    env,
    logger,
  });
  let listener: Listener;
  try {
    listener = await openServer(gateway, settings, tls, env, logger);
  } catch (error) {
    await gateway.stop();
    throw error;
  }
  gateway.start();
  const flushMetrics = await exportMetrics(gateway, settings, logger);
  const { url } = listener;
  logger.info('gateway is listening', { url, nodes: settings.nodes.join(',') });
  let stopping: Promise<void> | undefined;
  return {
    url,
    stop: () => {
      stopping ??= stopGracefully(gateway, listener, settings.drainMs, env, logger).then(async () => {
        await Promise.all([accessFile?.close(), flushMetrics()]);
      });
      return stopping;
    },
  };
}

/** Off, and not even loaded, unless a collector is configured. @returns what sends the last numbers */
async function exportMetrics(
  gateway: Gateway,
  settings: GatewaySettings,
  logger: Logger,
): Promise<() => Promise<void>> {
  if (settings.telemetryEndpoint === '') return async () => undefined;
  const { registerMetricsExport } = await import('../../../shared/telemetry-export.ts');
  const instance = `${settings.listen.host}:${settings.listen.port}`;
  return registerMetricsExport(
    'proconsul-gateway',
    instance,
    () => gateway.metrics(),
    (reason) => logger.warn('metrics could not be sent to the collector', { reason }),
  );
}

function openTransport(settings: GatewaySettings, env: Env): Transport {
  const limits = { ...settings, connectTimeoutMs: CONNECT_TIMEOUT_MS, tls: readAgentsTls(settings) };
  const fallback = createUndiciTransport(limits);
  return settings.mux ? createWireTransport({ ...limits, fallback, clock: env.clock }) : fallback;
}

function openServer(
  gateway: Gateway,
  settings: GatewaySettings,
  tls: TlsIdentity | undefined,
  env: Env,
  logger: Logger,
) {
  const pages = getRequestListener(gateway.app.fetch, {
    hostname: 'localhost',
    overrideGlobalObjects: false,
  });
  const serve = (exchange: Exchange) =>
    gateway.serve(exchange).catch((error: unknown) => {
      const path = maskedPath(exchange.target.split('?', 1)[0] ?? '');
      logger.error('request failed', { error: String(error), path });
      return exchange.respond(textResponse(500, FAILED));
    });
  return openListener({
    ...settings.listen,
    tls,
    maxHeaderBytes: settings.maxHeaderBytes,
    clock: env.clock,
    onExchange: serve,
    requestTimeoutMs: settings.requestTimeoutMs,
    onRequest: (incoming, outgoing) => {
      if (gateway.isDraining() && 'shouldKeepAlive' in outgoing) outgoing.shouldKeepAlive = false;
      if (gateway.hasPage(incoming.url ?? '')) void pages(incoming, outgoing);
      else void serve(openNodeExchange(incoming, outgoing));
    },
  });
}

async function stopGracefully(
  gateway: Gateway,
  listener: Listener,
  drainMs: number,
  env: Env,
  logger: Logger,
): Promise<void> {
  gateway.drain();
  const deadlineMs = env.clock.monotonicMs() + drainMs;
  // Whoever has a connection, or is just opening one, is served once more and told to go elsewhere.
  await sleep(env.clock, Math.min(MAX_LINGER_MS, drainMs / 4));
  const closed = listener.close();
  while (gateway.inFlight() > 0 && env.clock.monotonicMs() < deadlineMs)
    await sleep(env.clock, DRAIN_CHECK_MS);
  if (gateway.inFlight() > 0) logger.warn('requests cut off by the stop', { count: gateway.inFlight() });
  listener.destroyConnections();
  await closed;
  await gateway.stop();
  logger.info('gateway stopped');
}

type Shared = Pick<GatewayOptions, 'sharedState' | 'sharedBuckets' | 'redis'>;

/**
 * ioredis-mock speaks the same commands in this process: what is kept goes one way, with or without a Redis. Rate
 * limits that nobody shares need neither.
 */
async function openShared(
  settings: GatewaySettings,
  env: Env,
  logger: Logger,
  sharedBuckets: SharedBuckets | undefined,
): Promise<Shared> {
  const nowMs = () => env.clock.monotonicMs();
  const redisLogger = logger.named('redis');
  if (settings.redisUrl === '') {
    const { default: RedisMock } = await import('ioredis-mock');
    const embedded = createRedisLink(new RedisMock(), redisLogger);
    return { sharedState: createEmbeddedState(embedded, MEMORY_STATE_BYTES, nowMs), sharedBuckets };
  }
  const client = new Redis(settings.redisUrl, {
    enableOfflineQueue: false,
    maxRetriesPerRequest: 1,
    commandTimeout: REDIS_TIMEOUT_MS,
  });
  const redis = createRedisLink(client, redisLogger);
  const local = createMemoryState(MEMORY_STATE_BYTES, nowMs);
  return { sharedState: createRedisState(redis, local), sharedBuckets: createRedisBuckets(redis), redis };
}
