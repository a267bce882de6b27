import { expect, test } from 'vitest';
import { ConsulError } from '../../../shared/errors.ts';
import { silentLogger } from '../../../shared/log.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { textResponse } from '../../http/message.ts';
import { missingTokenCheck } from './missing-token.ts';
import { createServiceDiscovery } from './service-discovery.ts';

const INSTANCE = {
  Node: { Node: 'n1', Address: '10.0.0.1' },
  Service: { Service: 'web', Tags: [] },
  Checks: [],
};
const json = (value, headers = []) => textResponse(200, JSON.stringify(value), headers);

function setUp() {
  const { clock } = simulatedEnv(1);
  const cluster = { instances: [], nodes: async () => json([]), hasAcls: true, probes: [], warnings: 0 };
  const logger = { ...silentLogger, warn: () => cluster.warnings++ };
  const read = async (target, headers) => {
    if (!target.startsWith('/v1/catalog/nodes')) return json(cluster.instances);
    cluster.probes.push([target, headers]);
    return cluster.nodes();
  };
  const check = missingTokenCheck({ clock, logger, aclsEnabled: () => cluster.hasAcls });
  const discover = createServiceDiscovery(read, logger, 1, check);
  const statusOf = async (query = '', headers = []) => {
    const pending = discover({ method: 'GET', target: `/v1/prometheus/sd?service=web${query}`, headers });
    const status = pending.catch((error) => error).then((outcome) => outcome.status);
    await clock.advanceAsync(2000);
    return status;
  };
  return { clock, cluster, statusOf };
}

test('an empty result without a token or a visible node gets 403, which is logged once a minute', async () => {
  const { clock, cluster, statusOf } = setUp();
  // Prometheus 2 without `type`, and a proxy's login.
  for (const headers of [[], ['Authorization', ' secret'], ['Authorization', 'Basic YTpi']])
    expect(await statusOf('', headers)).toBe(403);
  expect(cluster.warnings).toBe(1);
  clock.advance(60_000);
  await statusOf();
  expect(cluster.warnings).toBe(2);
});

test.each([
  ['&token=t', []],
  ['', ['X-Consul-Token', 't']],
  ['', ['Authorization', 'Bearer t']],
])('a request with a token gets the empty list without a probe: %s %j', async (query, headers) => {
  const { cluster, statusOf } = setUp();
  expect([await statusOf(query, headers), cluster.probes]).toEqual([200, []]);
});

test('the probe keeps the datacenter, and ignores the selection', async () => {
  const { cluster, statusOf } = setUp();
  await statusOf('&dc=dc2&node-meta=a:b&tag=x&filter=y&passing');
  expect(cluster.probes).toEqual([['/v1/catalog/nodes?stale&dc=dc2', []]]);
});

test.each([
  ['finds a node', async () => json([{ Node: 'n1' }])],
  ['gets an error', async () => textResponse(500, 'No cluster leader')],
  ['gets no list', async () => textResponse(200, '<html>')],
  ['gets a stored response', async () => json([], ['X-Proconsul-Stale', '5'])],
  ['reaches no agent', () => Promise.reject(new ConsulError('no-servers', 503, 'down'))],
  ['hangs', () => new Promise(() => undefined)],
])('the result stays 200 if the probe %s', async (_, nodes) => {
  const { cluster, statusOf } = setUp();
  cluster.nodes = nodes;
  expect(await statusOf()).toBe(200);
});

test('the result stays 200 without ACLs', async () => {
  const { cluster, statusOf } = setUp();
  cluster.hasAcls = false;
  expect(await statusOf()).toBe(200);
});

test('a service that scales to zero loses its targets, even if the only visible nodes leave with it', async () => {
  const { clock, cluster, statusOf } = setUp();
  cluster.instances = [INSTANCE];
  expect(await statusOf()).toBe(200);
  cluster.instances = [];
  clock.advance(120_000);
  expect([await statusOf(), await statusOf('&tag=other')]).toEqual([200, 403]);
  clock.advance(300_000);
  expect(await statusOf()).toBe(403);
});
