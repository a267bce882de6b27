/**
 * `auto_encrypt.tls`: a client agent requests its certificate from the servers at startup, holds it in memory
 * and renews it before expiry.
 */

import { generateKeyPair, X509Certificate } from 'node:crypto';
import { promisify } from 'node:util';
import { type Backoff, backoffMs } from '../../shared/async/backoff.ts';
import { type Env, pause, sleep } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { joinHostPort } from '../../shared/formats/go-errors.ts';
import type { Logger } from '../../shared/log.ts';
import type { Config } from '../config/config.ts';
import { readDiscovery } from '../config/discovery.ts';
import type { GossipPool } from '../gossip/types.ts';
import { type Follower, follow } from '../lib/follow.ts';
import type { Backend } from '../rpc/backend.ts';
import { ConnectionPool } from '../rpc/connection-pool.ts';
import { autoEncryptSign, connectCaRoots, type SignedAgent } from '../rpc/endpoints.ts';
import type { RpcRequest } from '../rpc/messages.ts';
import { type RpcSecurity, secureNetwork } from '../rpc/secure-network.ts';
import { serverMember } from '../rpc/server-members.ts';
import type { AgentTls } from '../tls/agent-tls.ts';
import { leafSchedule, validityOf } from '../tls/validity.ts';

export interface AutoEncryptOptions {
  readonly config: Config;
  readonly lan: GossipPool;
  readonly security: RpcSecurity;
  readonly tls: AgentTls;
  readonly env: Env;
  /** The `agent` logger. */
  readonly log: Logger;
  /** With ACLs enabled, needs `node:write` on this agent's node. */
  readonly token: () => string;
}

export interface AutoEncrypt {
  /** Retries until the first certificate is issued. Rejects if stopped earlier. */
  begin(): Promise<void>;
  /** Renews early when the servers no longer trust the certificate: a restore or new servers bring another CA. */
  watchCa(backend: Backend, onRenewed: () => void): void;
  stop(): void;
}

/** A single failure is usually a server that restarts. */
const FAILURES_PER_RENEWAL = 2;
/** Timers do not notice a jump of the wall clock. */
const CLOCK_CHECK_MS = 5000;
const BACKOFF: Backoff = { initialMs: 1000, maxMs: 30_000, jitter: [0.5, 1.5] };

export function createAutoEncrypt(options: AutoEncryptOptions): AutoEncrypt {
  const { env, tls } = options;
  const log = options.log.named('auto_config');
  const controller = new AbortController();
  const first = Promise.withResolvers<void>();
  let onIssued: () => void = first.resolve;
  /** The certificate in use; aborting `wait` renews it at once. */
  let current: { readonly certificate: X509Certificate; readonly wait: AbortController } | undefined;

  async function run(): Promise<void> {
    let failures = 0;
    await untilServerKnown(options, controller.signal);
    while (!controller.signal.aborted) {
      const wait = new AbortController();
      const signal = AbortSignal.any([controller.signal, wait.signal]);
      try {
        const { key, signed } = await requestCertificate(
          options,
          serverAddresses(options.config, options.lan),
          log,
        );
        tls.setAutomatic({ ...signed, own: { cert: signed.cert, key } });
        log.info('automatically upgraded to TLS');
        onIssued();
        failures = 0;
        current = { certificate: new X509Certificate(signed.cert), wait };
        // Renew at about half the lifetime, which leaves time for a long server outage.
        const schedule = leafSchedule(
          env.clock,
          validityOf(current.certificate),
          0.4 + 0.2 * env.random.next(),
        );
        while (!signal.aborted && schedule.dueInMs() > 0)
          await pause(env.clock, Math.min(CLOCK_CHECK_MS, schedule.dueInMs()), signal, false);
      } catch (error) {
        log.error('No servers successfully responded to the auto-encrypt request', {
          error: messageOf(error),
        });
        await pause(env.clock, backoffMs(BACKOFF, failures++, env.random.next()), signal, false);
      }
    }
  }

  return {
    begin() {
      void run().finally(() => first.reject(new Error('the agent is shutting down')));
      return first.promise;
    },
    watchCa(backend, onRenewed) {
      onIssued = onRenewed;
      followRoots(backend, env, controller.signal, {
        learn(pems) {
          const roots = pems.map((pem) => new X509Certificate(pem));
          if (!roots.some(({ publicKey }) => current?.certificate.verify(publicKey))) current?.wait.abort();
        },
        // Servers that reject the certificate cannot be asked for their roots.
        failed(_, failures) {
          if (failures % FAILURES_PER_RENEWAL === 0) current?.wait.abort();
        },
      });
    },
    stop: () => controller.abort(),
  };
}

/** Waits briefly for gossip to discover a server, which is more reliable than the configured addresses. */
async function untilServerKnown({ env, lan }: AutoEncryptOptions, signal: AbortSignal): Promise<void> {
  const isKnown = Promise.withResolvers<void>();
  const unsubscribe = lan.subscribe(() => {
    if (lan.members().some(({ tags }) => tags.role === 'consul')) isKnown.resolve();
  });
  await Promise.race([isKnown.promise, sleep(env.clock, BACKOFF.initialMs, signal).catch(() => undefined)]);
  unsubscribe();
}

/** Rejects with the last failure when no server signed. */
export async function requestCertificate(
  { config, env, security, token }: Pick<AutoEncryptOptions, 'config' | 'env' | 'security' | 'token'>,
  addresses: readonly string[],
  log: Logger,
): Promise<{ readonly key: string; readonly signed: SignedAgent }> {
  const pair = await promisify(generateKeyPair)('ec', {
    namedCurve: 'P-256',
    publicKeyEncoding: { type: 'spki', format: 'der' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
  const args = {
    node: config.nodeName,
    datacenter: config.datacenter,
    publicKey: pair.publicKey,
    dnsNames: config.autoEncrypt.dnsSan,
    ipAddresses: config.autoEncrypt.ipSan,
  };
  const call = directCall('write', autoEncryptSign.name, args, token());
  const pool = new ConnectionPool(env, secureNetwork(preferringGossipKey(security)));
  let failure: unknown = new Error('no auto-encrypt server addresses available for use');
  try {
    for (const address of addresses) {
      try {
        const reply = await pool.call(address, call);
        // The endpoint's name fixes the type of its result.
        if (reply.kind === 'write') return { key: pair.privateKey, signed: reply.result as SignedAgent };
      } catch (error) {
        failure = error;
        log.error('AutoEncrypt.Sign RPC failed', { addr: address, error: messageOf(error) });
      }
    }
  } finally {
    pool.close();
  }
  throw failure;
}

/** A call to one server, for an agent that has no `Backend` yet. */
export function directCall(kind: 'read' | 'write', name: string, args: unknown, token: string): RpcRequest {
  return {
    kind,
    name,
    args,
    datacenter: '',
    token,
    consistency: 'default',
    maxStaleMs: undefined,
    minIndex: 0,
    waitMs: 0,
    pretty: false,
    isForwarded: false,
    traceparent: undefined,
  };
}

/** Authenticates as the first request did, because the servers may no longer trust the current certificate. */
export function preferringGossipKey(security: RpcSecurity): RpcSecurity {
  if (!security.usesGossipKey || security.gossipKeys().length === 0) return security;
  return { ...security, tlsProfile: () => ({ ...security.tlsProfile(), own: undefined }) };
}

/**
 * The servers known from gossip. Until there are any, assumes that the join hosts are servers with this
 * agent's ports.
 */
function serverAddresses({ datacenter, lanJoin, ports }: Config, lan: GossipPool): readonly string[] {
  const known = lan
    .members()
    .flatMap((member) => serverMember(member) ?? [])
    .filter((server) => server.status === 'alive' && server.datacenter === datacenter);
  if (known.length > 0) return known.map(({ address }) => address);
  // Cloud auto-join servers are discovered through gossip after joining.
  const hosts = [...lanJoin.startJoin, ...lanJoin.retryJoin]
    .filter((address) => readDiscovery(address) === undefined)
    .map((address) => address.replace(/^.*\//, '').replace(/^\[(.*)\](?::\d+)?$|^([^:]*):\d+$/, '$1$2'));
  return [...new Set(hosts)].map((host) => joinHostPort(host, ports.server));
}

/** Makes a server trust client certificates issued by the cluster's CA. @returns a stop function */
export function trustAutoEncryptRoots(backend: Backend, tls: AgentTls, env: Env): () => void {
  const controller = new AbortController();
  followRoots(backend, env, controller.signal, {
    learn: (clientAuthorities) => tls.setAutomatic({ clientAuthorities }),
  });
  return () => controller.abort();
}

interface RootFollower extends Pick<Follower<never>, 'failed'> {
  /** @param roots PEM certificates, at least one */
  readonly learn: (roots: string[]) => void;
}

function followRoots(backend: Backend, env: Env, signal: AbortSignal, follower: RootFollower): void {
  void follow(env, signal, {
    ...follower,
    waitMs: 600_000,
    query: (blocking) =>
      backend.read(connectCaRoots, {}, { datacenter: '', token: '', consistency: 'stale', ...blocking }),
    onReply: ({ value: { Roots } }) => {
      if (Roots.length > 0) follower.learn(Roots.map(({ RootCert }) => RootCert));
    },
  });
}
