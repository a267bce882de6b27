/**
 * Consul and HTTP service discovery give Prometheus the same targets, with one upstream blocking query per
 * service.
 *
 * @module-tag default-tier
 */

import http from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { freePorts } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson } from '../../../shared/testing/request.ts';
import { startTestGateway, type TestGateway } from '../../e2e/gateway-process.ts';
import { type Prometheus, startPrometheusWith } from '../../e2e/prometheus.ts';
import { useSecuredCluster } from '../../e2e/security.ts';
import { findPrometheus, findPrometheus2, findPrometheusWithHttp } from '../../e2e/tools.ts';
import { TOKENS } from '../../secured-config.ts';

useSecuredCluster();
const withConsul = findPrometheus();
const version2 = findPrometheus2();
const withHttp = findPrometheusWithHttp();

/** A proxy that counts in-flight blocking queries per path and makes the agent look like Consul. */
interface CountingProxy {
  readonly url: string;
  /** In-flight blocking queries, by path. */
  waits(): ReadonlyMap<string, number>;
  /** Peak number of concurrent blocking queries for any one path. */
  peakConcurrency(): number;
  requests(): number;
  close(): void;
}

async function startCountingProxy(target: string): Promise<CountingProxy> {
  const agent = new http.Agent({ keepAlive: true, maxSockets: 4000 });
  const waiting = new Map<string, number>();
  let most = 0;
  let requests = 0;
  const server = http.createServer((request, response) => {
    const url = request.url ?? '/';
    if (url.startsWith('/v1/internal/proconsul')) {
      response.writeHead(404).end();
      return;
    }
    requests++;
    const path = url.split('?')[0] ?? '';
    const isWait = /[?&]index=[1-9]/.test(url);
    const add = (by: number) => {
      if (isWait) waiting.set(path, (waiting.get(path) ?? 0) + by);
    };
    add(1);
    most = Math.max(most, waiting.get(path) ?? 0);
    const forwarded = http.request(target + url, { method: request.method, headers: request.headers, agent });
    forwarded.on('response', (answer) => {
      response.writeHead(answer.statusCode ?? 500, answer.headers);
      answer.pipe(response);
    });
    forwarded.on('error', () => response.destroy());
    response.once('close', () => {
      add(-1);
      forwarded.destroy();
    });
    request.pipe(forwarded);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    waits: () => new Map([...waiting].filter(([, count]) => count > 0)),
    peakConcurrency: () => most,
    requests: () => requests,
    close: () => {
      server.closeAllConnections();
      server.close();
      agent.destroy();
    },
  };
}

const SERVICES = 1000;
const name = (i: number) => `svc-${String(i).padStart(4, '0')}`;

let agent: DevAgent;
let proxy: CountingProxy;
let gateway: TestGateway;

beforeAll(async () => {
  agent = await startDevAgent({}, ['-hcl=limits { http_max_conns_per_client = 5000 }']);
  proxy = await startCountingProxy(agent.url);
  gateway = await startTestGateway(proxy.url, { GATEWAY_MAX_BLOCKING_QUERIES: '3000' });
  let next = 0;
  const register = async () => {
    while (next < SERVICES) await registerService(next++);
  };
  await Promise.all(Array.from({ length: 16 }, register));
});

afterAll(async () => {
  await gateway?.process.stop('SIGKILL');
  proxy?.close();
  await agent?.process.stop('SIGKILL');
});

/** Covers every label: metadata with unusual keys, tags, tagged addresses and checks in all states. */
async function registerService(i: number): Promise<void> {
  const status = ['passing', 'warning', 'critical'][i % 3];
  const body = {
    Node: `node-${i % 7}`,
    Address: i % 2 === 0 ? `10.0.0.${i % 7}` : `fd00::${i % 7}`,
    TaggedAddresses: { lan: '10.9.9.9', 'wan-v4': '192.0.2.1' },
    NodeMeta: { 'rack.id': `r${i % 7}` },
    SkipNodeUpdate: i >= 7,
    Service: {
      ID: `${name(i)}-id`,
      Service: name(i),
      // Prometheus deduplicates targets with the same address and port.
      Port: i === 5 ? 0 : 1000 + i,
      Address: i % 3 === 0 ? '' : `10.1.${i % 250}.1`,
      Tags: ['all', ...(i % 4 === 0 ? ['fourth'] : [])],
      Meta: { 'team-name': `t${i % 3}`, empty: '' },
    },
    Check: {
      CheckID: i % 10 === 9 ? `_service_maintenance:${name(i)}-id` : `c-${i}`,
      Name: 'c',
      Status: status,
      ServiceID: `${name(i)}-id`,
    },
  };
  const response = await fetch(`${agent.url}/v1/catalog/register`, {
    method: 'PUT',
    body: JSON.stringify(body),
  });
  if (response.status !== 200) throw new Error(await response.text());
  await response.arrayBuffer();
}

const job = (jobName: string, discovery: string) => `
  - job_name: ${jobName}
    scrape_interval: 1h
    scrape_timeout: 1s
    # The targets' addresses are invented, so scrapes go to a closed local port.
    proxy_url: http://127.0.0.1:1
    ${discovery}
`;
const consulJob = (jobName: string) =>
  job(
    jobName,
    `consul_sd_configs: [{ server: '127.0.0.1:${gateway.port}', token: ${TOKENS.discovery}, refresh_interval: 1s }]`,
  );
/** The first request is sent at once, and its timeout is the refresh interval. */
const httpJob = (jobName: string, query = '') =>
  job(
    jobName,
    `http_sd_configs: [{ url: '${gateway.url}/v1/prometheus/sd${query}', authorization: { type: Bearer, credentials: ${TOKENS.discovery} }, refresh_interval: 1m }]`,
  );

async function run<T>(
  program: string,
  jobs: string,
  use: (prometheus: Prometheus) => Promise<T>,
): Promise<T> {
  const { http: port } = (await freePorts(1))(0);
  const prometheus = startPrometheusWith(program, `scrape_configs:${jobs}`, port);
  try {
    return await use(prometheus);
  } finally {
    await prometheus.stop();
  }
}

/** Labels by service ID, excluding those that identify the job or discovery mechanism. */
function labelsByService(targets: Awaited<ReturnType<Prometheus['targets']>>): Record<string, unknown> {
  return Object.fromEntries(
    (targets ?? []).map(({ discoveredLabels }) => {
      const { job: _job, __meta_url: _url, ...labels } = discoveredLabels;
      // Only newer Prometheus versions report these two labels.
      const { __scrape_interval__: _interval, __scrape_timeout__: _timeout, ...compared } = labels;
      return [labels.__meta_consul_service_id ?? '', compared];
    }),
  );
}

async function untilTargets(prometheus: Prometheus, count: number) {
  const found = async () => {
    const discovered = await prometheus.discovered();
    if (discovered !== count) throw new Error(`${discovered} found so far`);
    const targets = await prometheus.targets();
    return targets?.length === count ? targets : undefined;
  };
  return eventually(found, `${count} targets`);
}

describe.runIf(withConsul !== undefined)('consul_sd_configs', () => {
  test('two jobs watching 1,000 services use one upstream blocking query per service', async () => {
    await run(withConsul ?? '', consulJob('one') + consulJob('two'), async (prometheus) => {
      await untilTargets(prometheus, 2 * (SERVICES + 1));
      const waits = await eventually(async () => {
        const now = proxy.waits();
        return now.size === SERVICES + 2 ? now : undefined;
      }, 'a blocking query for every service');
      expect(waits.get('/v1/catalog/services')).toBe(1);
      expect([...waits.values()].every((count) => count === 1)).toBe(true);
      // A blocking query may briefly overlap with its successor.
      expect(proxy.peakConcurrency()).toBeLessThanOrEqual(2);
    });
    await eventually(async () => proxy.waits().size === 0, 'all blocking queries to end');
  });
});

test.runIf(version2 !== undefined)('Prometheus 2 discovers services in both ways', async () => {
  const targets = await run(
    version2,
    consulJob('consul') + httpJob('http', `?service=${name(3)}`),
    (prometheus) => untilTargets(prometheus, SERVICES + 2),
  );
  const found = targets.filter(({ discoveredLabels }) => discoveredLabels.__meta_consul_service === name(3));
  expect(found.map(({ labels }) => labels.job).sort()).toEqual(['consul', 'http']);
});

describe.runIf(withHttp !== undefined)('http_sd_configs', () => {
  test('yields the same targets and labels as consul_sd_configs', async () => {
    const all = (prometheus: Prometheus) => untilTargets(prometheus, SERVICES + 1);
    const [native, consul] = await Promise.all([
      run(withHttp ?? '', httpJob('http'), all),
      withConsul === undefined ? undefined : run(withConsul, consulJob('consul'), all),
    ]);
    if (consul === undefined) return;
    const expected = labelsByService(consul);
    // The one difference: Prometheus itself writes a missing port as 0.
    for (const labels of Object.values(expected)) labels.__address__ = labels.__address__.replace(/:0$/, '');
    expect(labelsByService(native)).toEqual(expected);
  });

  test('serves unchanged data without upstream requests, and picks up changes', async () => {
    const scrape = (query = '') =>
      requestJson<{ targets: string[]; labels: Record<string, string> }[]>(
        `${gateway.url}/v1/prometheus/sd${query}`,
        {
          headers: { Authorization: `Bearer ${TOKENS.discovery}` },
        },
      );
    expect((await scrape()).length).toBe(SERVICES + 1);
    // A scrape opens no views while the agent does not respond. Prometheus would scrape again too.
    await eventually(async () => {
      if (proxy.waits().size === SERVICES + 2) return true;
      await scrape();
      throw new Error(`${proxy.waits().size} views so far`);
    }, 'views of all');
    const before = proxy.requests();
    for (let i = 0; i < 5; i++) await scrape();
    // Views are refreshed about once a minute; scrapes add no upstream requests.
    expect(proxy.requests() - before).toBeLessThan(1.5 * SERVICES);
    expect((await scrape('?tag=fourth')).length).toBe(SERVICES / 4);
    expect((await scrape(`?service=${name(3)}`)).map(({ labels }) => labels.__meta_consul_service)).toEqual([
      name(3),
    ]);
    const order = { Node: 'node-3', ServiceID: `${name(3)}-id` };
    await fetch(`${agent.url}/v1/catalog/deregister`, { method: 'PUT', body: JSON.stringify(order) });
    await eventually(async () => (await scrape()).length === SERVICES, 'it to be gone');
  });
});

test.runIf(withHttp !== undefined)(
  '?port makes Prometheus scrape a named port, and omits instances without it',
  async () => {
    const exporter = http.createServer((_, response) =>
      response.setHeader('Content-Type', 'text/plain').end('answer 42\n'),
    );
    await new Promise<void>((resolve) => exporter.listen(0, '127.0.0.1', resolve));
    const { port } = exporter.address() as AddressInfo;
    const main = { Name: 'http', Port: 1, Default: true };
    for (const [ID, Ports] of [
      ['with', [main, { Name: 'metrics', Port: port }]],
      ['without', [main]],
    ]) {
      const body = JSON.stringify({ ID, Name: 'shop', Address: '127.0.0.1', Ports });
      expect((await fetch(`${agent.url}/v1/agent/service/register`, { method: 'PUT', body })).status).toBe(
        200,
      );
    }
    const scraping = httpJob('named', '?service=shop&port=metrics')
      .replace('scrape_interval: 1h', 'scrape_interval: 1s')
      .replace(/proxy_url.*/, '');
    try {
      const targets = await run(withHttp ?? '', scraping, (prometheus) =>
        eventually(async () => {
          const found = await prometheus.targets();
          return found?.some(({ health }) => health === 'up') ? found : undefined;
        }, 'a scrape'),
      );
      expect(targets.map(({ scrapeUrl }) => scrapeUrl)).toEqual([`http://127.0.0.1:${port}/metrics`]);
    } finally {
      exporter.close();
    }
  },
);
