/** The core workflow through the gateway: registration, discovery, leader failover and deregistration. */

import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import type { LocalCluster } from '../../launch/local-cluster.ts';
import { fetchJson, freePorts } from '../../launch/programs.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { request } from '../../shared/testing/request.ts';
import { type Prometheus, startPrometheus } from '../e2e/prometheus.ts';
import { allowAnonymousDiscovery, startSecuredCluster, useSecuredCluster } from '../e2e/security.ts';
import { dig, findPrometheus, hasDigWithDoh, hasTool } from '../e2e/tools.ts';

useSecuredCluster();

const SERVICE = 'node-exporter-172-16-0-1';

let pool: LocalCluster;
let gateway: string;
let exporter: http.Server;
let exporterPort: number;

/** A typical node-exporter registration that points at a live address. */
function registration(): unknown {
  return {
    ID: 'node-exporter',
    Name: SERVICE,
    Tags: ['node-exporter'],
    Address: '127.0.0.1',
    Port: exporterPort,
    Meta: { app: 'elasticsearch', team: 'bigdata', project: 'log-analyze' },
    EnableTagOverride: false,
    Check: { HTTP: `http://127.0.0.1:${exporterPort}/metrics`, Interval: '10s' },
    Weights: { Passing: 10, Warning: 1 },
  };
}

const send = (method: string, path: string, body?: string) => request(gateway + path, { method, body });

beforeAll(async () => {
  exporter = http.createServer((_, response) =>
    response.setHeader('Content-Type', 'text/plain').end('up 1\n'),
  );
  await new Promise<void>((resolve) => exporter.listen(0, '127.0.0.1', resolve));
  exporterPort = (exporter.address() as AddressInfo).port;
  // On a busy machine an election may exceed the default retry deadline.
  const gatewayEnv = { GATEWAY_RETRY_DEADLINE: '2m' };
  pool = await startSecuredCluster({ servers: 3, clients: 2, gatewayEnv });
  gateway = pool.firstGateway.url;
});

afterAll(async () => {
  await pool?.stop();
  exporter?.close();
});

describe('a registration through the gateway', () => {
  test('is accepted and read back with every field in ?pretty format', async () => {
    const put = await send('PUT', '/v1/agent/service/register', JSON.stringify(registration()));
    expect(put).toMatchObject({ status: 200, text: '' });
    const { text } = await send('GET', `/v1/catalog/service/${SERVICE}?pretty`);
    const instances = JSON.parse(text) as Record<string, unknown>[];
    expect(instances).toHaveLength(1);
    const [instance] = instances;
    const tagged = { Address: '127.0.0.1', Port: exporterPort };
    expect(instance).toEqual({
      ID: expect.stringMatching(/^[0-9a-f-]{36}$/),
      Node: expect.stringMatching(/^client[12]$/),
      Address: '127.0.0.1',
      Datacenter: 'dc1',
      TaggedAddresses: { lan: '127.0.0.1', lan_ipv4: '127.0.0.1', wan: '127.0.0.1', wan_ipv4: '127.0.0.1' },
      NodeMeta: { 'consul-network-segment': '', 'consul-version': '1.16.4' },
      ServiceKind: '',
      ServiceID: 'node-exporter',
      ServiceName: SERVICE,
      ServiceTags: ['node-exporter'],
      ServiceAddress: '127.0.0.1',
      ServiceTaggedAddresses: { lan_ipv4: tagged, wan_ipv4: tagged },
      ServiceWeights: { Passing: 10, Warning: 1 },
      ServiceMeta: { app: 'elasticsearch', project: 'log-analyze', team: 'bigdata' },
      ServicePort: exporterPort,
      ServiceSocketPath: '',
      ServiceLocality: null,
      ServiceEnableTagOverride: false,
      ServiceProxy: { Mode: '', MeshGateway: {}, Expose: {} },
      ServiceConnect: {},
      CreateIndex: expect.any(Number),
      ModifyIndex: expect.any(Number),
    });
    expect(text).toBe(`${JSON.stringify(instances, null, 4)}\n`);
  });

  test('turns passing once its check has run', async () => {
    const entry = await eventually(async () => {
      const { text } = await send('GET', `/v1/health/service/${SERVICE}?passing`);
      return (JSON.parse(text) as { Checks: { Status: string; Output: string }[] }[])[0];
    }, 'a passing check');
    expect(entry.Checks.map((check) => check.Status)).toEqual(['passing', 'passing']);
    expect(entry.Checks.map((check) => check.Output)).toContain(
      `HTTP GET http://127.0.0.1:${exporterPort}/metrics: 200 OK Output: up 1\n`,
    );
  });

  const name = `${SERVICE}.service.consul`;

  test.runIf(hasTool('dig'))('resolves with dig on every agent', () => {
    for (const agent of pool.agents) {
      const response = dig('@127.0.0.1', '-p', String(agent.ports.dns), '+short', name, 'SRV');
      expect(response).toBe(`1 10 ${exporterPort} 7f000001.addr.dc1.consul.`);
    }
  });

  test.runIf(hasDigWithDoh())('resolves with DoH on the gateway', async () => {
    const port = String(pool.firstGateway.port);
    const overHttp = () => dig('@127.0.0.1', '-p', port, '+http-plain=/dns-query', '+short', name, 'SRV');
    expect(overHttp()).toBe('');
    await allowAnonymousDiscovery(pool.firstGateway.url);
    for (const { url } of pool.agents)
      await eventually(async () => {
        const response = await fetch(`${url}/v1/catalog/services?stale`, {
          headers: { 'X-Consul-Token': '' },
        });
        return (await response.text()).includes(SERVICE);
      }, 'every server to apply the policy');
    expect(overHttp()).toBe(`1 10 ${exporterPort} 7f000001.addr.dc1.consul.`);
    expect(dig('@127.0.0.1', '-p', port, '+http-plain-get=/dns-query', '+short', name, 'A')).toBe(
      '127.0.0.1',
    );
  });
});

const prometheusProgram = findPrometheus();

describe.runIf(prometheusProgram !== undefined)('Prometheus with the gateway as its only source', () => {
  let prometheus: Prometheus;

  beforeAll(async () => {
    const { http: port } = (await freePorts(1))(0);
    prometheus = startPrometheus(prometheusProgram ?? '', `127.0.0.1:${pool.firstGateway.port}`, port);
  });
  afterAll(() => prometheus?.stop());

  test('scrapes the service with metadata as labels, and drops it after deregistration', async () => {
    const target = await eventually(
      async () => (await prometheus.targets())?.find((candidate) => candidate.health === 'up'),
      'a healthy target',
    );
    expect(target.scrapeUrl).toBe(`http://127.0.0.1:${exporterPort}/metrics`);
    expect(target.labels).toEqual({
      app: 'elasticsearch',
      team: 'bigdata',
      project: 'log-analyze',
      instance: `127.0.0.1:${exporterPort}`,
      job: 'consul-node-exporter',
    });
    expect(await prometheus.targets()).toHaveLength(1);

    expect(await send('PUT', '/v1/agent/service/deregister/node-exporter')).toMatchObject({
      status: 200,
      text: '',
    });
    expect((await send('GET', `/v1/catalog/service/${SERVICE}`)).text).toBe('[]');
    await eventually(async () => (await prometheus.targets())?.length === 0, 'no target left');
  });
});

describe('leader failure', () => {
  test('no acknowledged write is lost, and writes continue', async () => {
    const acknowledged: number[] = [];
    let failed = 0;
    let isDone = false;
    const writer = (async () => {
      for (let n = 0; !isDone; n++) {
        const { status } = await send('PUT', `/v1/kv/e2e/${n}`, `value ${n}`);
        if (status === 200) acknowledged.push(n);
        else failed++;
      }
    })();
    await eventually(async () => acknowledged.length > 50, 'some writes');

    const leaderAddress = await fetchJson<string>(`${gateway}/v1/status/leader`);
    const leader = pool.agents.find((agent) => leaderAddress?.endsWith(`:${agent.ports.server}`));
    if (leader === undefined) throw new Error(`no agent listens on ${leaderAddress}`);
    leader.process.kill('SIGKILL');
    await leader.process.exited;
    const before = acknowledged.length;
    await eventually(async () => acknowledged.length > before + 50, 'writes after the leader died');
    isDone = true;
    await writer;

    const entries = await fetchJson<{ Key: string; Value: string }[]>(`${gateway}/v1/kv/e2e/?recurse`);
    const stored = new Map(entries?.map(({ Key, Value }) => [Key, Buffer.from(Value, 'base64').toString()]));
    for (const n of acknowledged) expect(stored.get(`e2e/${n}`)).toBe(`value ${n}`);
    // Only the write in flight at the crash may have an unknown outcome.
    expect(failed).toBeLessThanOrEqual(1);

    leader.start();
    await pool.waitUntilReady();
    const own = await eventually(async () => {
      const list = await fetchJson<unknown[]>(`${leader.url}/v1/kv/e2e/?recurse&stale`);
      return list?.length === entries?.length ? list : undefined;
    }, 'the old leader to have caught up');
    expect(own).toEqual(entries);
  });
});
