/** Watchers over TLS fill an agent and a gateway that have 512 MiB, like the Helm chart's gateway. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect, createSecureContext } from 'node:tls';
import { describe, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { currentIndex } from '../../e2e/current-index.ts';
import { createMemoryCgroup } from './memory-cgroup.ts';

const MIB = 2 ** 20;
const BATCH = 50;
const CLIENT = { secureContext: createSecureContext(), rejectUnauthorized: false };
const chartFile = (path: string) =>
  readFileSync(`${import.meta.dirname}/../../../packaging/helm/${path}`, 'utf8');
const [flag, percent] = /--max-old-space-size-percentage=(\d+)/.exec(chartFile('templates/gateway.yaml'));
const chartBytes = (role: string) => {
  const { memory } = parse(chartFile('values.yaml'))[role].resources.limits;
  return Number.parseInt(memory, 10) * (memory.endsWith('Gi') ? 1024 * MIB : MIB);
};
const CHART = {
  'a gateway': { bytes: chartBytes('gateway'), servers: 3, heap: { flag, percent } },
  'an agent': { bytes: chartBytes('servers') },
};

/** Where the limit is not enforced, it is configured, with the heap that Node.js would choose. */
async function start(
  via: string,
  { bytes = 512 * MIB, isEnforced = true, servers = 1, heap = { percent: 50, flag: '' } } = {},
) {
  const cgroup = isEnforced ? createMemoryCgroup(bytes) : undefined;
  const maxBytes = Math.max(bytes, 512 * MIB);
  const configured = cgroup ? 0 : bytes;
  const heapMib = Math.floor((maxBytes / MIB) * (heap.percent / 100));
  const limited = {
    wrapper: [
      ...(cgroup?.wrapper ?? []),
      'env',
      `NODE_OPTIONS=${cgroup ? heap.flag : `--max-old-space-size=${heapMib}`}`,
    ],
  };
  const isGateway = via === 'a gateway';
  const cluster = new LocalCluster();
  const connections = [];
  const closeAll = () => {
    for (const each of connections.splice(0)) each.destroy();
  };
  onTestFinished(async () => {
    await cluster.stop();
    closeAll();
    cgroup?.remove();
  });
  const limits = {
    http_max_conns_per_client: 0,
    ...(configured > 0 && !isGateway && { memory_max_bytes: bytes }),
  };
  await cluster.add({
    servers,
    isSecured: true,
    hasGateway: false,
    settings: { limits },
  });
  const [server] = cluster.servers;
  for (const each of cluster.servers.slice(1)) each.start();
  server.start([], isGateway ? {} : limited);
  await cluster.waitUntilReady();
  // The index of an absent service rises until the last server is in the catalog.
  await eventually(async () => (await cluster.call(server, 'catalog/service/consul')).length === servers);
  const index = await currentIndex(server.url, 'health/service/s0', cluster.token);
  const watch = (service: number) => `/v1/health/service/s${service}?index=${index}&stale=&wait=10m`;
  const gateway =
    isGateway &&
    (await cluster.gateway('gateway', {
      GATEWAY_TLS_CERT: `${cluster.folder}/init/server1/cert.pem`,
      GATEWAY_TLS_KEY: `${cluster.folder}/init/server1/key.pem`,
      GATEWAY_MEMORY_LIMIT: `${configured}`,
    }));
  if (gateway) gateway.start([], limited);
  const { process } = gateway || server;
  const port = gateway ? gateway.port : server.settings.ports.https;
  const head = (path: string, more = '') =>
    `GET ${path} HTTP/1.1\r\nHost: a\r\nX-Consul-Token: ${cluster.token}\r\n${more}\r\n`;
  const open = () => {
    connections.push(connect({ ...CLIENT, host: '127.0.0.1', port }).on('error', () => undefined));
    return connections.at(-1);
  };
  const get = async (path: string) => {
    const socket = open();
    socket.write(head(path, 'Connection: close\r\n'));
    return (await socket.toArray()).join('');
  };
  await eventually(async () => (await get('/v1/catalog/nodes')).includes('server1'));
  const target = {
    watch,
    get,
    closeAll,
    maxBytes,
    /** No watch ends by itself. */
    ended: 0,
    async http1(count: number, pathOf: (i: number) => string) {
      const send = (i: number) =>
        new Promise((sent) =>
          open()
            .resume()
            .on('close', () => sent(target.ended++))
            .write(head(pathOf(i)), sent),
        );
      for (let i = 0; i < count; i += BATCH) {
        await Promise.all(Array.from({ length: BATCH }, (_, n) => send(i + n)));
        expect(await get('/v1/status/leader')).toContain('200 OK');
      }
    },
    /** @returns a function that watches services on one connection */
    http2() {
      const session = connectHttp2(`https://127.0.0.1:${port}`, { ...CLIENT, maxSessionMemory: 1000 });
      connections.push(session.on('error', () => undefined));
      const hasClosed = new Promise((resolve) => session.on('close', () => resolve([{}])));
      const headers = {
        'x-consul-token': cluster.token,
        'user-agent': 'Prometheus/3.16.0',
        'accept-encoding': 'gzip',
      };
      const send = (path: string) =>
        session
          .request({ ':path': path, ...headers })
          .on('error', () => undefined)
          .resume();
      return async (count: number, offset = 0, burst = 500) => {
        const streams = [];
        for (let i = 1; i <= count; i++) {
          streams.push(send(watch(offset + i)).on('response', () => target.ended++));
          if (i % burst === 0 || i === count)
            expect(
              (await Promise.race([once(send('/v1/status/leader'), 'response'), hasClosed]))[0][':status'],
            ).toBe(200);
        }
        return streams;
      };
    },
    async refusals() {
      const metrics = await get(gateway ? '/metrics' : '/v1/agent/metrics?format=prometheus');
      return Number(
        /^(?:proconsul_gateway_requests_total{code="5xx"}|consul_api_memory_limit_refused) (\d+)/m.exec(
          metrics,
        )?.[1],
      );
    },
    /** The kernel can reclaim the pages of files. */
    anonymousBytes: () =>
      1024 * Number(/RssAnon:\s*(\d+)/.exec(readFileSync(`/proc/${process.pid}/status`, 'utf8'))[1]),
  };
  return target;
}

async function expectFull(target): Promise<void> {
  await eventually(
    async () => target.ended > 0 && (await target.refusals()) === target.ended,
    'counted refusals',
  );
  expect(target.anonymousBytes()).toBeLessThan(target.maxBytes);
}

describe.runIf(process.platform === 'linux').each(['a gateway', 'an agent'])('%s', (via) => {
  test('holds 8,000 HTTP/1.1 watchers in 512 MiB, and refuses the excess', async () => {
    const target = await start(via);
    await target.http1(8000, target.watch);
    expect(target.ended).toBe(0);
    await target.http1(1000, target.watch);
    await expectFull(target);
  });

  test("holds 20,000 HTTP/2 watches through a reload with the chart's values", async () => {
    const target = await start(via, CHART[via]);
    const clients = [target.http2(), target.http2()];
    // As with different tokens or filters, no two watches can be coalesced.
    const watchAll = () => Promise.all(clients.map((client, i) => client(10_000, i * 10_000)));
    for (const stream of (await watchAll()).flat()) stream.close(constants.NGHTTP2_CANCEL);
    await watchAll();
    expect([target.ended, await target.refusals()]).toEqual([0, 0]);
    await Promise.all([target.http2()(10_000), target.http2()(10_000)]);
    await expectFull(target);
  });

  test('refuses HTTP/2 watches before the default heap is full', async () => {
    const target = await start(via);
    await Promise.all([target.http2()(15_000), target.http2()(15_000)]);
    await expectFull(target);
  });

  test('keeps a configured limit, at which idle connections make room', async () => {
    const target = await start(via, { bytes: 128 * MIB, isEnforced: false });
    await target.http1(1900, () => target.watch(0));
    await expectFull(target);
    target.closeAll();
    const isAdmitted = async () => (await target.get('/v1/catalog/nodes?index=1')).includes('200 OK');
    await eventually(isAdmitted, 'memory to be released');
    await target.http1(2000, () => '/v1/status/leader');
    await eventually(isAdmitted, 'room for a blocking query');
  });
});

test.runIf(process.platform === 'linux')(
  'a nearly full gateway admits a reload that arrives in one burst',
  async () => {
    const target = await start('a gateway', { servers: 3 });
    const clients = [target.http2(), target.http2()];
    const watchAll = (burst) => Promise.all(clients.map((client, i) => client(8500, i * 8500, burst)));
    const streams = (await watchAll(500)).flat();
    // Otherwise Node.js would send the resets after the new requests.
    await Promise.all(
      streams.map((stream) => new Promise((sent) => stream.close(constants.NGHTTP2_CANCEL, sent))),
    );
    await watchAll(8500);
    expect([target.ended, await target.refusals()]).toEqual([0, 0]);
  },
);
