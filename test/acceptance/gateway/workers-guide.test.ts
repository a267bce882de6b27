/** The main job through a Worker that reaches a secured cluster only through a binding, as docs/gateway/workers.md describes. */

import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseEnv, promisify } from 'node:util';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { documentedExamples, documentedPage } from '../../e2e/documented-commands.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheus } from '../../e2e/tools.ts';
import { startTunnel, type Tunnel } from '../../e2e/vpc-binding.ts';
import { type RunningWorker, startWorker } from '../../e2e/workerd.ts';
import { pace } from '../../timing.ts';

const PAGE = 'gateway/workers.md';
const SERVICES = 1000;
const program = findPrometheus();
const cluster = new LocalCluster();
let tunnel: Tunnel;
let worker: RunningWorker;

beforeAll(async () => {
  // The agents keep their loopback addresses, so only the limit applies.
  const file = join(cluster.folder, 'worker.hcl');
  writeFileSync(file, /^ *(limits \{.*\})$/m.exec(documentedPage(PAGE))[1]);
  const flagsOf = () => [`-config-file=${file}`];
  await cluster.add({ servers: 3, clients: 1, isSecured: true, hasGateway: false, joinsAll: true, flagsOf });
  await cluster.start();
  const { GATEWAY_TOKEN } = parseEnv(cluster.readInitFile('gateway/gateway.env'));
  const printed = [...documentedPage(PAGE).matchAll(/^ +(GATEWAY_\w+) = "(.*)"$/gm)].map(
    ([, ...pair]) => pair,
  );
  const GATEWAY_NODES = cluster.servers.map(({ url }) => url).join();
  tunnel = await startTunnel();
  worker = await startWorker(
    cluster.folder,
    { ...Object.fromEntries(printed), GATEWAY_NODES, GATEWAY_TOKEN },
    tunnel.module,
  );
});

afterAll(async () => {
  await worker?.[Symbol.asyncDispose]();
  tunnel?.[Symbol.dispose]();
  await cluster.stop();
});

async function shell(commands: string): Promise<string> {
  const env = {
    ...process.env,
    AGENT: cluster.servers[0].url,
    WORKER: worker.url,
    CONSUL_HTTP_TOKEN: cluster.token,
  };
  return (await promisify(execFile)('bash', ['-ec', commands], { env })).stdout.trim();
}

test("the guide's commands register, resolve and deregister a service, and no request works without a token", async () => {
  const examples = documentedExamples(PAGE).filter(({ commands }) => /\$(AGENT|WORKER)\//.test(commands));
  expect(examples).toHaveLength(4);
  for (const { commands, output } of examples)
    if (output === '') expect(await shell(commands)).toBe('');
    else await eventuallyHolds(async () => expect(await shell(commands)).toBe(output.trim()));
  expect(await cluster.call(worker, 'catalog/service/web')).toEqual([]);
  const anonymous = examples[1].commands.replace('$CONSUL_HTTP_TOKEN', '');
  expect(await shell(anonymous)).toContain('Permission denied');
  // The client agent is not among the configured ones.
  const headers = { 'X-Consul-Token': cluster.token, 'X-Proconsul-Node': cluster.clients[0].name };
  expect((await cluster.fetch(worker, 'agent/self', { headers })).status).toBe(200);
  expect(tunnel.destinations).toContain(cluster.clients[0].url);
});

test.runIf(program)(
  `Prometheus discovers ${SERVICES} services by both methods, while writes survive a leader's kill`,
  async () => {
    const register = (i) =>
      cluster.fetch(worker, 'agent/service/register', {
        method: 'PUT',
        body: JSON.stringify({
          Name: `exporter-${i}`,
          Address: '127.0.0.9',
          Port: 1000 + i,
          Tags: ['metrics'],
        }),
      });
    const statuses = await inParallel(
      [...Array(SERVICES).keys()],
      16,
      async (i) => (await register(i)).status,
    );
    expect(new Set(statuses)).toEqual(new Set([200]));
    const jobs = [...documentedPage('guides/prometheus.md').matchAll(/^```yaml\n(.*?)^```/gms)].flatMap(
      ([, text]) =>
        parse(
          text
            .replace('127.0.0.1:8500', new URL(worker.url).host)
            .replace('prometheus.token', join(cluster.folder, 'init/discovery.token')),
        ).scrape_configs,
    );
    for (const job of jobs) (job.http_sd_configs ?? job.consul_sd_configs)[0].refresh_interval = '5s';
    const [port] = await freePorts(1);
    const config = JSON.stringify({ global: { scrape_interval: '1h' }, scrape_configs: jobs });
    const prometheus = startPrometheusWith(program, config, port);
    onTestFinished(() => prometheus.stop());
    const untilDiscovered = (count) =>
      eventuallyHolds(async () => {
        const byJob = Object.groupBy((await prometheus.targets()) ?? [], ({ labels }) => labels.job);
        expect([byJob.services?.length, byJob.consul?.length]).toEqual([count, count]);
      });
    await untilDiscovered(SERVICES);
    await eventually(() => tunnel.open.size >= SERVICES, 'all watches to be open');

    const results = [];
    let isWriting = true;
    const writer = (async () => {
      for (let n = 0; isWriting; n++) {
        const response = await cluster.fetch(worker, `kv/written/${n}`, { method: 'PUT', body: 'x' });
        results.push(`${response.status} ${await response.text()}`);
        await pace(20);
      }
    })();
    await eventually(() => results.length >= 10);
    await (await cluster.leader()).crash();
    const before = results.length;
    await eventually(() => results.length >= before + 20);
    expect((await register(SERVICES)).status).toBe(200);
    await untilDiscovered(SERVICES + 1);
    isWriting = false;
    await writer;
    expect(new Set(results)).toEqual(new Set(['200 true']));
    expect(await cluster.call(worker, 'kv/written/?keys')).toHaveLength(results.length);
  },
);
