/** Authentication on the RPC port over real sockets: by certificate, by gossip key, or disabled. */

import { afterEach, expect, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { silentLogger } from '../../shared/log.ts';
import { Connection, type Service } from '../../shared/wire/connection.ts';
import { DEFAULT_CONFIG } from '../config/testing/default-config.ts';
import { ConnectionPool } from '../rpc/connection-pool.ts';
import { listenForRpc } from '../rpc/listener.ts';
import { type RpcSecurity, secureNetwork } from '../rpc/secure-network.ts';
import type { RpcTlsProfile } from '../tls/agent-tls.ts';
import type { CertifiedKey } from '../tls/credentials.ts';
import { testCa } from '../tls/testing/certificates.ts';
import { createAdmission } from './admission.ts';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
});

interface Party {
  readonly own?: CertifiedKey;
  readonly ca?: readonly CertifiedKey[];
  /** `incoming`, `outgoing`, `hostname`. */
  readonly verifies?: string;
  readonly keys?: readonly Uint8Array[];
  readonly allowTls?: boolean;
}

function securityOf({ ca = [], keys = [], own, verifies = '' }: Party): RpcSecurity {
  const tlsPolicy: RpcTlsProfile = {
    own,
    authorities: ca.map(({ cert }) => cert),
    serverAuthorities: ca.map(({ cert }) => cert),
    verifyIncoming: verifies.includes('incoming'),
    verifyOutgoing: verifies.includes('outgoing'),
    verifyServerHostname: verifies.includes('hostname'),
    limits: {},
  };
  return {
    clock: realEnv.clock,
    tlsProfile: () => tlsPolicy,
    gossipKeys: () => keys,
    usesGossipKey: true,
    datacenterOf: () => 'dc1',
    domain: 'consul.',
    handshakeTimeoutMs: 5000,
  };
}

const ANSWERING: Service = { request: (stream) => stream.send(200, '', 'heard') };

/** Starts a server that knows the server `b`, and returns its address. */
async function serve({ allowTls = false, ...party }: Party): Promise<string> {
  const security = securityOf(party);
  const listener = await listenForRpc({
    bindAddress: '127.0.0.1',
    port: 0,
    env: realEnv,
    log: silentLogger,
    network: secureNetwork(security),
    admit: createAdmission({
      config: { ...DEFAULT_CONFIG, autoEncrypt: { ...DEFAULT_CONFIG.autoEncrypt, allowTls } },
      security,
      datacenters: () => ['dc1', 'dc2'],
      isServer: (id) => id === 'b',
      raft: { join: () => undefined, connect: () => expect.fail(), admit: () => ANSWERING },
      calls: (caller) => ({ request: (stream) => stream.send(200, '', caller) }),
    }),
  });
  cleanups.push(() => listener.stop());
  return `127.0.0.1:${listener.port}`;
}

/** @returns the role that the party is granted, or the error */
async function call(address: string, party: Party): Promise<string> {
  const pool = new ConnectionPool(realEnv, secureNetwork(securityOf(party)));
  cleanups.push(() => pool.close());
  try {
    const { body } = await pool.request(address, '', new Uint8Array());
    return Buffer.from(body as Uint8Array).toString();
  } catch (error) {
    return messageOf(error).replace(/.*127\.0\.0\.1:\d+: /, '');
  }
}

/** Whether the party may open a Raft connection. */
function speakRaft(address: string, party: Party, from: string): Promise<boolean> {
  const [host = '', port] = address.split(':');
  return new Promise((resolve) => {
    const connection = new Connection({
      clock: realEnv.clock,
      hello: { service: 'raft', from, to: 'a', address: '127.0.0.1:1' },
      helloLimitMs: 60_000,
      closed: () => resolve(false),
    });
    connection.request('', new Uint8Array(), {
      answered: () => resolve(true),
      closed: () => undefined,
    });
    connection.start(secureNetwork(securityOf(party)).connect(host, Number(port)));
    cleanups.push(() => connection.close());
  });
}

const KEYS = [1, 2, 3].map((fill) => new Uint8Array(32).fill(fill)) as [Uint8Array, Uint8Array, Uint8Array];
const ca = testCa();
const otherCa = testCa();
const ofServer = await ca.issue('server.dc1.consul');
const ofServerElsewhere = await ca.issue('server.dc2.consul');
const ofClient = await ca.issue('client.dc1.consul');
const ofStranger = await otherCa.issue('server.dc1.consul');

test('any key in the gossip keyring authenticates a peer, regardless of its primary key', async () => {
  const [old, now, foreign] = KEYS;
  const address = await serve({ keys: [now, old] });
  expect(await call(address, { keys: [now] })).toBe('server');
  expect(await call(address, { keys: [old, now] })).toBe('server');
  expect(await call(address, { keys: [foreign] })).toBe('the server does not know the gossip key');
  expect(await call(address, {})).toBe('EOF');
  // TLS with a certificate that the server does not trust authenticates nothing.
  expect(await call(address, { ca: [ca], own: ofClient, verifies: 'outgoing' })).not.toBe('server');
  expect(await speakRaft(address, { keys: [now] }, 'b')).toBe(true);
  expect(await speakRaft(address, { keys: [now] }, 'stranger')).toBe(false);
  expect(await speakRaft(address, {}, 'b')).toBe(false);
});

test('a client with a gossip key refuses a server without it', async () => {
  expect(await call(await serve({}), { keys: [KEYS[0]] })).not.toBe('server');
});

test('certificates signed by the CA are accepted, and only servers may use Raft', async () => {
  const strict = { ca: [ca], verifies: 'incoming outgoing hostname' };
  const address = await serve({ ...strict, own: ofServer, keys: [KEYS[0]] });
  expect(await call(address, { ...strict, own: ofServer })).toBe('server');
  expect(await call(address, { ...strict, own: ofServerElsewhere })).toBe('server');
  expect(await call(address, { ...strict, own: ofClient })).toBe('client');
  for (const stranger of [{}, { keys: [KEYS[0]] }, { ...strict }, { ...strict, own: ofStranger }])
    expect(await call(address, stranger)).not.toMatch(/server$|client$/);
  expect(await speakRaft(address, { ...strict, own: ofServer }, 'b')).toBe(true);
  expect(await speakRaft(address, { ...strict, own: ofServer }, 'stranger')).toBe(false);
  expect(await speakRaft(address, { ...strict, own: ofServerElsewhere }, 'b')).toBe(false);
  expect(await speakRaft(address, { ...strict, own: ofClient }, 'b')).toBe(false);
});

test('auto_encrypt lets a client request a certificate over TLS, with the gossip key if one is set', async () => {
  const strict = { ca: [ca], verifies: 'incoming outgoing hostname', own: ofServer, allowTls: true };
  const address = await serve(strict);
  const coming = { ca: [ca], verifies: 'outgoing hostname' };
  expect(await call(address, { ...coming, keys: [KEYS[0]] })).toBe('newcomer');
  expect(await call(address, coming)).toBe('newcomer');
  expect(await call(address, {})).toBe('EOF');
  expect(await speakRaft(address, coming, 'b')).toBe(false);
  const closed = await serve({ ...strict, keys: [KEYS[0]] });
  expect(await call(closed, { ...coming, keys: [KEYS[0]] })).toBe('newcomer');
  expect(await call(closed, coming)).toBe('EOF');
});

test('a server is verified by its CA and, if configured, its hostname', async () => {
  const elsewhere = await serve({ own: ofServerElsewhere });
  expect(await call(elsewhere, { ca: [ca], verifies: 'outgoing' })).toBe('server');
  expect(await call(elsewhere, { ca: [ca], verifies: 'outgoing hostname' })).toContain('server.dc1.consul');
  const stranger = await serve({ own: ofStranger });
  expect(await call(stranger, { ca: [ca], verifies: 'outgoing' })).toContain('certificate');
  expect(await call(stranger, { ca: [ca, otherCa], verifies: 'outgoing' })).toBe('server');
});

test('one port accepts plaintext and TLS during a migration', async () => {
  const address = await serve({ own: ofServer, ca: [ca] });
  expect(await call(address, {})).toBe('server');
  expect(await call(address, { own: ofClient, ca: [ca], verifies: 'outgoing' })).toBe('server');
});
