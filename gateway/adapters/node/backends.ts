/** The transport to the agents and the embedded store, on Node. */

import { buildConnector } from 'undici';
import type { Clock } from '../../../shared/env.ts';
import { createEmbeddedState } from '../../cache/redis.ts';
import type { SharedState } from '../../cache/store.ts';
import type { GatewaySettings } from '../../settings.ts';
import { getter } from '../../upstream/agent-polls.ts';
import { ConnectTimes } from '../../upstream/connect-times.ts';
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
export const STORE_BYTES = 64 * 1024 * 1024;

/** @throws SettingsError if a certificate file is unusable */
export function openTransport(settings: GatewaySettings, clock: Clock): NodeTransport {
  const connectTimes = new ConnectTimes(clock);
  const { distanceMs } = connectTimes;
  const connectorFor = (tls: AgentsTls) =>
    connectTimes.limiting(buildConnector({ ...tls, allowH2: false, timeout: 0 }), CONNECT_TIMEOUT_MS);
  let configured = readAgentsTls(settings);
  let connector = connectorFor(configured);
  let trust: AutoEncryptTrust | undefined;
  const connect: buildConnector.connector = (target, callback) => {
    if (trust === undefined) return connector(target, callback);
    // A connector of its own resumes no TLS session, which would skip the identity check.
    void trust
      .optionsFor(`${target.protocol}//${target.host}`)
      .then((tls) => (tls === undefined ? connector : connectorFor(tls))(target, callback))
      .catch((error: Error) => callback(error, null));
  };
  const options = { ...settings, connectTimeoutMs: CONNECT_TIMEOUT_MS, connect, distanceMs, clock };
  const fallback = createUndiciTransport(options);
  const transport = settings.mux ? createWireTransport({ ...options, fallback }) : fallback;
  return {
    ...transport,
    usePool: (pool, store) => {
      if (settings.nodesAutoEncrypt)
        trust = createAutoEncryptTrust({
          pool,
          store,
          clock,
          get: getter({ token: '', transport }),
          seeds: settings.nodes,
          configured: () => configured,
        });
    },
    close: () => {
      trust?.stop();
      return transport.close();
    },
    setTls: (tls) => {
      configured = tls;
      connector = connectorFor(tls);
    },
  };
}

/** The store of a gateway without `REDIS_URL`. */
export async function openEmbeddedRedis(): Promise<SharedState> {
  const { default: RedisMock } = await import('ioredis-mock');
  return createEmbeddedState(new RedisMock(), STORE_BYTES);
}
