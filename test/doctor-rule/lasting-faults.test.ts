/** Faults that last until clients have had a bad minute, and what `doctor` then reports at a server and through the gateway. */

import { expect, test } from 'vitest';
import { DEFAULT_CONFIG } from '../../node/config/testing/default-config.ts';
import {
  agentToken,
  CLIENTS,
  DNS_TOKEN,
  GATEWAY_TOKEN,
  NODES,
  SERVERS,
  SecuredCluster,
} from '../sim/secured/cluster.ts';

interface Fault {
  readonly inject: (cluster: SecuredCluster) => unknown;
  /** Resolves to whether the client got the right answer. */
  readonly client: (cluster: SecuredCluster) => Promise<boolean>;
  readonly finding: string;
  /** If it differs. */
  readonly atServer?: string;
}

const ADDRESS = '192.0.2.1';
const REQUEST_MS = 5000;
const { tls } = DEFAULT_CONFIG;
const OPTIONS = {
  watchesTokens: true,
  gatewaySettings: {
    GATEWAY_DNS_LISTEN: '127.0.0.1:8600',
    GATEWAY_DNS_TOKEN: DNS_TOKEN,
    // Starts the gateway's background work.
    GATEWAY_CONSUMER_REPORT_INTERVAL: '30s',
  },
  // These have no effect in the simulation, but avoid findings.
  agentSettings: {
    leaveOnTerminate: false,
    tls: { ...tls, internalRpc: { ...tls.internalRpc, verifyIncoming: true } },
  },
};

const writes = (via: string) => (cluster) => cluster.ok('PUT', `kv/${cluster.nowMs}`, { via, body: 1 });
const resolves = (via: string) => async (cluster) => (await cluster.resolve('local', via)).includes(ADDRESS);

const setHome = (cluster, Home) =>
  cluster.ok('PUT', 'internal/proconsul/migration', { body: { Homes: [{ Prefix: '', Home }] } });

const FAULTS: Record<string, Fault> = {
  'a lost quorum': {
    inject: (cluster) => SERVERS.slice(1).map((node) => cluster.kill(node)),
    client: writes('gateway'),
    finding: 'no-leader',
  },
  'a blocked RPC port on all servers': {
    inject: (cluster) => SERVERS.map((node) => blockRpc(cluster, node, NODES)),
    client: writes('gateway'),
    finding: 'no-leader',
  },
  'full disks on two servers': {
    inject: (cluster) => SERVERS.slice(1).map((node) => cluster.agent(node).disk.fillUpAfter(0)),
    client: writes('gateway'),
    finding: 'disk-full',
  },
  'a full quota': {
    inject: (cluster) => SERVERS.map((node) => cluster.agent(node).server.setStorageQuota(1000)),
    client: writes('gateway'),
    finding: 'storage-quota',
  },
  'a server cut off from the others': {
    inject: (cluster) => blockRpc(cluster, 'server2', SERVERS),
    client: writes('server2'),
    finding: 'server-unhealthy',
  },
  'a client agent cut off': {
    inject: (cluster) => cut(cluster, 'client1', [...NODES, 'gateway']),
    client: writes('client1'),
    finding: 'agents-failed',
  },
  "a client agent's blocked RPC port": {
    inject: (cluster) => blockRpc(cluster, 'client1', SERVERS),
    client: resolves('client1'),
    finding: 'leader-unreachable',
  },
  'a gateway cut off from all agents': {
    async inject(cluster) {
      await register(cluster, 'floating', 'gateway', '15s');
      cut(cluster, 'gateway', NODES);
    },
    client: writes('gateway'),
    finding: 'no-servers',
    atServer: 'gateway-silent',
  },
  'a gateway without heartbeats cut off during an election': {
    async inject(cluster) {
      await cluster.sleep(60_000);
      cut(cluster, 'gateway', NODES);
      await cluster.changeLeader();
    },
    client: writes('gateway'),
    finding: 'no-servers',
    atServer: 'gateway-missing',
  },
  'a gateway cut off from a client agent': {
    inject: (cluster) => cut(cluster, 'gateway', ['client1']),
    client: async (cluster) => 'client1/local' in (await cluster.ok('GET', 'agent/definitions')),
    finding: 'gateway-unreachable',
  },
  'a revoked gateway token': {
    // After its first status report.
    inject: (cluster) => cluster.sleep(1000).then(() => revoke(cluster, GATEWAY_TOKEN)),
    client: async (cluster) =>
      (await cluster.access('gateway').call({ method: 'GET', target: '/ready' })).status === 200,
    finding: 'token-rejected',
    atServer: 'gateway-missing',
  },
  'a revoked DNS token': {
    inject: (cluster) => revoke(cluster, DNS_TOKEN),
    client: resolves('server1'),
    finding: 'token-rejected: gateway',
  },
  "a client agent's DNS token without permissions": {
    async inject(cluster) {
      const { SecretID } = await cluster.ok('PUT', 'acl/token', { body: {} });
      await cluster.ok('PUT', 'agent/token/dns', { via: 'client2', body: { Token: SecretID } });
    },
    client: resolves('client2'),
    finding: 'token-rejected: client2',
  },
  "a client agent's unknown default token": {
    inject: (cluster) =>
      cluster.ok('PUT', 'agent/token/default', { via: 'client2', body: { Token: 'deleted' } }),
    client: (cluster) => cluster.ok('GET', 'catalog/services', { via: 'client2', token: '' }),
    finding: 'token-rejected: client2',
  },
  'a revoked agent token': {
    async inject(cluster) {
      await revoke(cluster, agentToken('client1'));
      // Anti-entropy needs that token to remove this service.
      await cluster.ok('PUT', 'catalog/register', {
        body: { Node: 'client1', SkipNodeUpdate: true, Service: { Service: 'stray' } },
      });
    },
    client: async (cluster) => (await cluster.resolve('stray')).length === 0,
    finding: 'token-rejected: client1',
  },
  'keys that have not moved from Consul': {
    inject: (cluster) => setHome(cluster, 'consul'),
    client: writes('gateway'),
    finding: 'keys-not-moved',
  },
  'all servers wiped': {
    async inject(cluster) {
      for (const node of SERVERS) cluster.kill(node);
      await cluster.replace(...SERVERS);
    },
    client: (cluster) => cluster.ok('GET', 'catalog/nodes', { token: agentToken(CLIENTS[0]) }),
    finding: 'sync-refused',
  },
};

test.for(Object.keys(FAULTS))('doctor reports %s', { tags: 'long' }, (name) =>
  SecuredCluster.run(
    async (cluster) => {
      const { client, finding, inject, atServer = finding } = FAULTS[name];
      const reports = () => Promise.all(['gateway', 'server1'].map((via) => cluster.runDoctor(via)));
      await register(cluster, 'local', 'client1', '1h');
      await cluster.eventually(async () => {
        for (const report of await reports()) expect(report).toMatch(/^All is well/);
      });
      expect(await client(cluster)).toBeTruthy();
      await inject(cluster);
      const limitMs = cluster.nowMs + 120_000;
      const request = async () => {
        const [end, timeout] = [cluster.beginRequest(name, 'gateway'), cluster.sleep(REQUEST_MS)];
        end(Boolean(await Promise.race([client(cluster).catch(() => false), timeout])));
        await timeout;
      };
      while (cluster.doctorRule.reports.length === 0 && cluster.nowMs < limitMs) await request();
      expect(cluster.doctorRule.reports, 'a bad minute').not.toEqual([]);
      const [found] = await Promise.all([reports(), request()]);
      expect(found).toEqual([finding, atServer].map((text) => expect.stringContaining(text)));
    },
    undefined,
    OPTIONS,
  ),
);

test('a refused transaction is reported for a minute', { tags: 'long' }, () =>
  SecuredCluster.run(
    async (cluster) => {
      const body = [{ KV: { Verb: 'set', Key: 'a' } }];
      for (const home of ['consul', 'to-proconsul']) {
        await setHome(cluster, home);
        await expect(cluster.ok('PUT', 'txn', { body })).rejects.toThrow('proconsul move');
        expect(await cluster.runDoctor('server1')).toContain('keys-not-moved');
        await cluster.sleep(60_000);
        expect(await cluster.runDoctor('server1')).toMatch(/^All is well/);
      }
    },
    undefined,
    OPTIONS,
  ),
);

test('doctor reports a gateway that has never reached an agent, when run through it', { tags: 'long' }, () =>
  SecuredCluster.run(async (cluster) => {
    cluster.gateway('gateway').end();
    cut(cluster, 'gateway', NODES);
    cluster.restartGateway('gateway');
    expect(await cluster.runDoctor('gateway')).toMatch(/^no-servers: /);
  }),
);

test('an agent that the gateway has never reached is only a warning', { tags: 'long' }, () =>
  SecuredCluster.run(
    async (cluster) => {
      cluster.gateway('gateway').end();
      cut(cluster, 'gateway', ['client1']);
      cluster.restartGateway('gateway');
      await cluster.call('GET', 'agent/services', { headers: ['X-Proconsul-Node', 'client1'] });
      await cluster.sleep(70_000);
      expect(await cluster.runDoctor('server1')).toMatch(/^No findings.*Warning: agent-never-reached/s);
    },
    undefined,
    OPTIONS,
  ),
);

test(
  'doctor follows a gateway without consumer reports through a wrong clock, a shutdown and a restore',
  { tags: 'long' },
  () =>
    SecuredCluster.run(
      async (cluster) => {
        const gateway = cluster.gateway('gateway');
        gateway.host.jump(86_400_000);
        await cluster.sleep(25_000);
        for (const via of ['server1', 'gateway'])
          expect((await cluster.runDoctor(via)).match(/^wrong-clock: .* is/gm)).toEqual([
            'wrong-clock: the clock of gateway gateway is',
          ]);
        const snapshot = await cluster.save();
        gateway.drain();
        await cluster.sleep(1000);
        gateway.end();
        await cluster.restore(snapshot);
        await cluster.sleep(55_000);
        expect(await cluster.runDoctor('server1')).toMatch(/^All is well/);
      },
      undefined,
      { ...OPTIONS, gatewaySettings: { GATEWAY_CONSUMER_REPORT_INTERVAL: '0s' } },
    ),
);

function register(cluster: SecuredCluster, Name: string, via: string, TTL: string): Promise<unknown> {
  const body = { Name, Address: ADDRESS, Port: 80, Check: { TTL, Status: 'passing' } };
  return cluster.ok('PUT', 'agent/service/register', { via, body });
}

async function revoke(cluster: SecuredCluster, token: string): Promise<void> {
  const { AccessorID } = await cluster.ok('GET', 'acl/token/self', { token });
  await cluster.ok('DELETE', `acl/token/${AccessorID}`);
}

function cut(cluster: SecuredCluster, name: string, others: readonly string[]): void {
  for (const other of others.filter((each) => each !== name)) {
    cluster.links.cut(cluster.ipOf(name), cluster.ipOf(other));
    cluster.links.cut(cluster.ipOf(other), cluster.ipOf(name));
  }
}

/** Cuts the links, except for gossip. */
function blockRpc(cluster: SecuredCluster, node: string, others: readonly string[]): void {
  for (const each of NODES) cluster.keepAlive(each, true);
  cut(cluster, node, others);
}
