/**
 * Enables TLS on a running cluster in stages, under write load. Afterwards all unauthenticated peers are
 * rejected.
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { fetchJson, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { ConnectionPool } from '../../../node/rpc/connection-pool.ts';
import { secureNetwork } from '../../../node/rpc/secure-network.ts';
import type { CertifiedKey } from '../../../node/tls/credentials.ts';
import { testCa } from '../../../node/tls/testing/certificates.ts';
import { realEnv } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts as takePorts } from '../../../shared/testing/ports.ts';
import { Connection } from '../../../shared/wire/connection.ts';
import { pace } from '../../timing.ts';
import { cli } from '../agent-process.ts';

const root = mkdtempSync(join(tmpdir(), 'proconsul-tls-'));
const cleanups: (() => unknown)[] = [() => rmSync(root, { recursive: true, force: true })];
afterAll(async () => {
  for (const cleanup of cleanups.reverse()) await cleanup();
});

const ca = testCa();
const certified = {
  server: await ca.issue('server.dc1.consul', 'localhost'),
  client: await ca.issue('client.dc1.consul', 'localhost'),
};
function fileOf(name: string, content: string): string {
  writeFileSync(join(root, name), content);
  return join(root, name);
}
const caFile = fileOf('ca.pem', ca.cert);
const paths = Object.fromEntries(
  Object.entries(certified).map(([role, { cert, key }]) => [
    role,
    { cert: fileOf(`${role}.pem`, cert), key: fileOf(`${role}-key.pem`, key) },
  ]),
) as Record<keyof typeof certified, { readonly cert: string; readonly key: string }>;

const httpsPorts = await takePorts(6);
const configFileOf = (name: string) => join(root, `${name}.hcl`);
const NAMES = ['server1', 'server2', 'server3', 'client1', 'client2'];
const isServer = (name: string) => name.startsWith('server');

const VERIFY = {
  open: '',
  able: '',
  outgoing: 'verify_outgoing = true',
  strict: 'verify_incoming = true  verify_server_hostname = true',
};

/** Writes the configuration for the agent's next start or reload. HTTPS is enabled at every stage. */
function configure(name: string, step: keyof typeof VERIFY | 'automatic'): void {
  const own = paths[isServer(name) ? 'server' : 'client'];
  const files = `cert_file = "${own.cert}"  key_file = "${own.key}"`;
  const isAutomatic = step === 'automatic';
  const rpc = isAutomatic ? '' : `${step === 'open' ? '' : files}  ${VERIFY[step]}`;
  writeFileSync(
    configFileOf(name),
    `ports { https = ${httpsPorts[NAMES.indexOf(name)]} }
tls {
  defaults { ca_file = "${caFile}" }
  https { ${files}  verify_incoming = true }
  internal_rpc { ${rpc} }
}
auto_encrypt { ${isServer(name) ? 'allow_tls = true' : `tls = ${isAutomatic}`} }
`,
  );
}

let pool: LocalCluster;
beforeAll(async () => {
  for (const name of NAMES) configure(name, 'open');
  pool = await startCluster({
    servers: 3,
    clients: 2,
    flagsOf: (name) => [`-config-file=${configFileOf(name)}`],
  });
  cleanups.push(() => pool.stop());
});

test('TLS is enabled on a running cluster without a failed write', async () => {
  const writes = startWriteLoad(pool.firstGateway.url);
  for (const step of ['able', 'outgoing', 'strict'] as const) {
    for (const agent of pool.agents) {
      configure(agent.name, step);
      expect(await cli(agent, 'reload')).toMatchObject({ code: 0 });
    }
    await pool.waitUntilReady();
  }
  const { failures, written } = await writes.stop();
  expect(failures).toEqual([]);
  expect(written).toBeGreaterThan(0);
});

test('a server and an auto-encrypt client join over TLS only', async () => {
  const [server, client] = [pool.agents[2], pool.agents[4]] as [AgentMember, AgentMember];
  configure(client.name, 'automatic');
  for (const agent of [server, client]) {
    await agent.process.stop('SIGINT');
    agent.start();
    await pool.waitUntilReady();
  }
  expect(client.process.output()).toContain('automatically upgraded to TLS');
});

test('unauthenticated peers are rejected, and client certificates cannot send Raft messages', async () => {
  const [server] = pool.agents as [AgentMember];
  const address = `127.0.0.1:${server.ports.server}`;
  expect(await call(address, undefined)).toContain('EOF');
  expect(await call(address, certified.client)).toBe('heard');
  const self = await fetchJson<{ Config: { NodeID: string } }>(`${server.url}/v1/agent/self`);
  const id = self?.Config.NodeID ?? expect.fail();
  expect(await acceptsRaft(address, certified.client, id)).toBe(false);
  expect(await acceptsRaft(address, certified.server, id)).toBe(true);
  await eventuallyHolds(() =>
    expect(server.process.output()).toContain('Non-TLS connection attempted with VerifyIncoming set'),
  );
});

test('a gateway with a certificate discovers all agents from one seed over HTTPS', async () => {
  const [port = 0] = await takePorts(1);
  const gateway = startProcess({
    name: 'tls-gateway',
    args: [GATEWAY_PROGRAM],
    env: {
      GATEWAY_LISTEN: `127.0.0.1:${port}`,
      GATEWAY_NODES: `https://127.0.0.1:${httpsPorts[0]}`,
      GATEWAY_NODES_CA: caFile,
      GATEWAY_NODES_CERT: paths.client.cert,
      GATEWAY_NODES_KEY: paths.client.key,
      GATEWAY_NODES_TLS_NAMES: 'server.dc1.consul,client.dc1.consul',
    },
  });
  cleanups.push(() => gateway.stop('SIGKILL'));
  const url = `http://127.0.0.1:${port}`;
  await eventually(async () => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    return metrics.includes(`proconsul_gateway_pool_nodes{state="usable"} ${NAMES.length}\n`);
  });
  expect(await fetchJson<unknown[]>(`${url}/v1/catalog/nodes`)).toHaveLength(NAMES.length);
});

function startWriteLoad(url: string) {
  const failures: string[] = [];
  let written = 0;
  let isOver = false;
  const running = (async () => {
    while (!isOver) {
      const response = await fetch(`${url}/v1/kv/count`, { method: 'PUT', body: String(written) });
      const text = await response.text();
      if (text === 'true') written++;
      else failures.push(`${response.status} ${text}`);
      await pace(20);
    }
  })();
  return {
    async stop() {
      isOver = true;
      await running;
      return { failures, written };
    },
  };
}

function networkOf(own: CertifiedKey | undefined) {
  const tlsPolicy = {
    own,
    authorities: [ca.cert],
    serverAuthorities: [ca.cert],
    verifyIncoming: false,
    verifyOutgoing: own !== undefined,
    verifyServerHostname: true,
    limits: {},
  };
  return secureNetwork({
    clock: realEnv.clock,
    tlsProfile: () => tlsPolicy,
    gossipKeys: () => [],
    usesGossipKey: false,
    datacenterOf: () => 'dc1',
    domain: 'consul.',
    handshakeTimeoutMs: 5000,
  });
}

/**
 * @returns `heard` if the server accepted the connection, even if the call was invalid; otherwise the error
 */
async function call(address: string, own: CertifiedKey | undefined): Promise<string> {
  const pool = new ConnectionPool(realEnv, networkOf(own));
  cleanups.push(() => pool.close());
  try {
    await pool.request(address, '', new Uint8Array());
    return 'answered';
  } catch (error) {
    return messageOf(error).endsWith('malformed RPC message') ? 'heard' : messageOf(error);
  }
}

/** Whether the port accepts Raft messages from a peer that claims the server's own ID. */
async function acceptsRaft(address: string, own: CertifiedKey, id: string): Promise<boolean> {
  let isClosed = false;
  const connection = new Connection({
    clock: realEnv.clock,
    hello: { service: 'raft', from: id, to: id, address },
    helloLimitMs: 60_000,
    closed: () => {
      isClosed = true;
    },
  });
  cleanups.push(() => connection.close());
  const [host = '', port] = address.split(':');
  connection.start(networkOf(own).connect(host, Number(port)));
  await eventually(() => isClosed || connection.isHandshakeComplete);
  return connection.isHandshakeComplete;
}
