/**
 * One service with an instance on every host, under default-deny ACLs and with 512 MiB for each of Proconsul's processes.
 * The default tier uses just enough instances to exceed the gateway's response buffer.
 *
 * @module-tag default-tier
 */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { createClient } from '../../../shared/client/client.ts';
import { TYPE_A, TYPE_AAAA, TYPE_SRV } from '../../../shared/dns/record-types.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { startBrowser } from '../../e2e/browser.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findConsul, findPrometheus, hasTool } from '../../e2e/tools.ts';
import { addressOf, EVEN_TAG, lookUp, registerHosts, SERVICE, setStatus, TAG } from '../../large-service.ts';
import { TIER } from '../../tier.ts';
import { createMemoryCgroup } from '../security/memory-cgroup.ts';

const IS_FULL = TIER === 'all';
const COUNT = IS_FULL ? 30_000 : 1200;
const LIMIT_BYTES = 512 * 2 ** 20;
const SLOW = { timeout: 600_000 };
const POLL_MS = 250;
const RULES = `node_prefix "" { policy = "read" } agent_prefix "" { policy = "read" } query_prefix "" { policy = "read" }
service "${SERVICE}" { policy = "read" }`;
const READER = '0b7e6b0c-3d0f-4a55-9a52-6f1f3c8d2e11';

const consul = IS_FULL ? findConsul() : undefined;
const prometheus = IS_FULL ? findPrometheus() : undefined;

/** Where the limit is not enforced, it is configured, with the heap that Node.js would choose. */
async function start(program?: string) {
  const cluster = new LocalCluster({ consul: program });
  const cgroups = [0, 1, 2].map(() => createMemoryCgroup(LIMIT_BYTES));
  const limited = (n) => ({
    wrapper: cgroups[n]?.wrapper ?? ['env', 'NODE_OPTIONS=--max-old-space-size=256'],
  });
  const acl = { enabled: true, default_policy: 'deny' };
  cluster.token = '5b1f0c1e-7a54-4c0e-9d53-1d6f3c2b8a47';
  const tokens = { [program ? 'master' : 'initial_management']: cluster.token, agent: cluster.token };
  const settings = {
    primary_datacenter: 'dc1',
    ui: true,
    acl: { ...acl, tokens },
    ...(!program && !cgroups[0] && { limits: { memory_max_bytes: LIMIT_BYTES } }),
  };
  await cluster.add({ servers: 1, clients: program ? 0 : 1, hasGateway: false, settings });
  for (const [n, agent] of cluster.agents.entries()) agent.start([], program ? {} : limited(n));
  await cluster.waitUntilReady();
  const [server] = cluster.servers;
  const put = (path, body) => cluster.call(server, path, body);
  await eventually(() => put('acl/policy', { Name: 'reader', Rules: RULES }));
  await put('acl/token', { SecretID: READER, Policies: [{ Name: 'reader' }] });
  for (const agent of cluster.agents) {
    const init = { method: 'PUT', body: JSON.stringify({ Token: READER }) };
    expect((await cluster.fetch(agent, 'agent/token/default', init)).status).toBe(200);
  }
  const [dnsPort] = await freePorts(1);
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_TOKEN: cluster.token,
    GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
    GATEWAY_DNS_TOKEN: READER,
    ...(!cgroups[2] && { GATEWAY_MEMORY_LIMIT: `${LIMIT_BYTES}` }),
  });
  gateway.start([], limited(2));
  await cluster.waitUntilReady();
  const own = program ? [] : cluster.agents;
  return {
    cluster,
    gateway,
    put,
    members: [gateway, ...own],
    dnsPorts: [dnsPort, ...own.map(({ ports }) => ports.dns)],
    async stop() {
      const peaks = [gateway, ...own].map(({ name, process }) => {
        const status = process.isRunning() ? readFileSync(`/proc/${process.pid}/status`, 'utf8') : '';
        return [name, Math.round(Number(/VmHWM:\s*(\d+)/.exec(status)?.[1]) / 1024)];
      });
      await cluster.stop();
      for (const cgroup of cgroups) cgroup?.remove();
      console.log('peak RSS, MiB:', Object.fromEntries(peaks));
      expect(peaks.filter(([, mib]) => Number.isNaN(mib))).toEqual([]);
    },
  };
}

const read = async ({ url }, path) => {
  const response = await fetch(`${url}/v1/${path}`, { headers: { 'X-Consul-Token': READER } });
  const text = await response.text();
  expect(response.status, text.slice(0, 300)).toBe(200);
  return text;
};

async function addresses(port, name) {
  const { flags, answers } = await lookUp(port, `${name}.consul`, TYPE_A);
  expect(flags & 15, `the response code for ${name}`).toBe(0);
  return answers.map(({ rdata }) => rdata.bytes.join('.'));
}

describe
  .runIf(process.platform === 'linux')
  .each([['Proconsul', undefined], ...(consul ? [['Consul', consul]] : [])])(
  `${COUNT} instances in %s`,
  (_product, program) => {
    let site: Awaited<ReturnType<typeof start>>;
    beforeAll(async () => {
      site = await start(program);
      await registerHosts(site.put, COUNT);
      await site.put('catalog/register', {
        Node: 'other',
        Address: '192.0.2.1',
        Service: { Service: 'hidden' },
      });
      const query = { Name: 'exporters', Service: { Service: SERVICE, Tags: [EVEN_TAG] } };
      await site.cluster.call(site.cluster.servers[0], 'query', query, 'POST');
    }, SLOW.timeout);
    afterAll(() => site?.stop(), SLOW.timeout);

    test('DNS answers the first lookup, and those after changes', SLOW, async () => {
      const names = [`${SERVICE}.service`, `${TAG}.${SERVICE}.service`, `${EVEN_TAG}.${SERVICE}.service`];
      for (const status of ['warning', 'passing']) {
        for (const port of site.dnsPorts)
          for (const name of [...names, 'exporters.query']) {
            const [found, ...bursts] = await Promise.all([1, 2, 3, 4].map(() => addresses(port, name)));
            expect(new Set(found).size).toBeGreaterThan(70);
            expect(bursts[2]).not.toEqual(found);
            if (/^e/.test(name)) expect(found.filter((address) => /[13579]$/.test(address))).toEqual([]);
            const srv = await lookUp(port, `${name}.consul`, TYPE_SRV);
            expect(srv.answers.length).toBeGreaterThan(10);
            expect(srv.answers[0].rdata.port).toBe(9100);
            const v6 = await lookUp(port, `${name}.consul`, TYPE_AAAA);
            expect([v6.flags & 15, v6.answers]).toEqual([0, []]);
          }
        await setStatus(site.put, 2, status);
      }
    });

    test('DNS follows the only instance with an IPv6 address', SLOW, async () => {
      const Service = { ID: 'v6', Service: SERVICE, Address: '2001:db8::1', Tags: [EVEN_TAG] };
      const node = { Node: 'other', Address: '192.0.2.1' };
      const expectAnswers = async (count) => {
        for (const port of site.dnsPorts)
          for (const name of [`${SERVICE}.service.consul`, 'exporters.query.consul'])
            await eventually(
              async () => {
                const { flags, answers } = await lookUp(port, name, TYPE_AAAA);
                expect([flags & 15, answers.length]).toEqual([0, count]);
                return true;
              },
              `${count} answers`,
              POLL_MS,
            );
      };
      for (const [Status, count] of [
        ['passing', 1],
        ['critical', 0],
        ['warning', 1],
      ]) {
        const Check = { CheckID: 'v6', Name: 'v6', ServiceID: 'v6', Status };
        await site.put('catalog/register', { ...node, Service, Check });
        await expectAnswers(count);
      }
      await site.put('catalog/deregister', { Node: 'other', ServiceID: 'v6' });
      await expectAnswers(0);
    });

    test('the Prometheus routes list every instance, and follow a change', SLOW, async () => {
      const count = (text, pattern) => text.match(pattern)?.length ?? 0;
      for (const [status, failing] of [
        ['critical', 1],
        ['passing', 0],
      ]) {
        await setStatus(site.put, 7, status);
        await eventually(
          async () => {
            const groups = JSON.parse(await read(site.gateway, 'prometheus/sd'));
            expect(new Set(groups.map(({ targets }) => targets[0])).size).toBe(COUNT);
            const critical = groups.filter(({ labels }) => labels.__meta_consul_health === 'critical');
            expect(critical.map(({ targets }) => targets[0])).toEqual(
              failing ? [`${addressOf(7)}:9100`] : [],
            );
            return true;
          },
          'the targets',
          POLL_MS,
        );
        for (const query of ['', `?service=${SERVICE}`])
          await eventually(
            async () => {
              const text = await read(site.gateway, `prometheus/health${query}`);
              expect(count(text, /^consul_catalog_service_node_healthy.* 1$/gm)).toBe(COUNT - failing);
              expect(count(text, /^consul_health_service_status.*"critical"\} 1$/gm)).toBe(failing);
              expect(text).toContain(`consul_serf_lan_members ${COUNT + 1 + site.cluster.agents.length}\n`);
              return true;
            },
            'the metrics',
            POLL_MS,
          );
      }
    });

    test.runIf(prometheus)('Prometheus discovers every instance in both ways', SLOW, async () => {
      const drop = "relabel_configs: [{ source_labels: [__address__], regex: '.*', action: drop }]";
      const jobs = [
        `http_sd_configs: [{ url: '${site.gateway.url}/v1/prometheus/sd', authorization: { type: Bearer, credentials: ${READER} } }]`,
        ...site.members.map(
          ({ url }) => `consul_sd_configs: [{ server: '${new URL(url).host}', token: ${READER} }]`,
        ),
      ].map((discovery, n) => `{ job_name: job${n}, ${discovery}, ${drop} }`);
      const server = startPrometheusWith(prometheus, `scrape_configs: [${jobs}]`, (await freePorts(1))[0]);
      onTestFinished(() => server.stop());
      await eventually(
        async () => (await server.discovered()) === jobs.length * COUNT,
        'the targets',
        POLL_MS,
      );
      expect(server.log()).not.toMatch(/level=error/i);
    });

    test('a change stream sends a snapshot, and then only the change', SLOW, async () => {
      const client = createClient({ address: site.gateway.url, token: READER });
      const stream = client.changes({ health: [SERVICE], services: [SERVICE] });
      onTestFinished(() => stream.return());
      for (const _topic of [1, 2]) expect((await stream.next()).value.entries).toHaveLength(COUNT);
      await setStatus(site.put, 9, 'warning');
      const { value } = await stream.next();
      expect(value).toMatchObject({ kind: 'put', key: `host-9/${SERVICE}` });
      expect(value.value.Checks[0]).toMatchObject({
        Status: 'warning',
        Output: expect.stringContaining('<p>'),
      });
      await setStatus(site.put, 9, 'passing');
    });

    test('the client library lists and watches the instances', SLOW, async () => {
      for (const { url } of site.members) {
        const client = createClient({ address: url, token: READER });
        const lists = client.service(SERVICE).watch();
        expect((await lists.next()).value).toHaveLength(COUNT);
        await setStatus(site.put, 11, 'critical');
        expect((await lists.next()).value).toHaveLength(COUNT - 1);
        await lists.return();
        await setStatus(site.put, 11, 'passing');
        await eventually(async () => (await client.health.state('critical')).length === 0);
      }
    });

    test.runIf(IS_FULL && hasTool('chromium'))(
      'the web UI shows the service, and a change',
      SLOW,
      async () => {
        const browser = await startBrowser();
        onTestFinished(() => browser.close());
        const { page } = browser;
        const shows = (pattern) =>
          eventually(
            async () => {
              expect(
                await page.evaluate(`document.querySelector('main')?.textContent.slice(0, 5000)`),
              ).toMatch(pattern);
              return true;
            },
            String(pattern),
            POLL_MS,
          );
        for (const { url } of site.members) {
          await page.open(`${url}/ui/robots.txt`);
          await page.until('the origin', `location.origin === '${url}'`);
          await page.evaluate(`sessionStorage.setItem('proconsul.token', '${site.cluster.token}')`);
          for (const path of [
            '',
            'services',
            'nodes',
            ...(program ? [] : ['instances']),
            `services/${SERVICE}`,
          ]) {
            await page.open('about:blank');
            await page.open(`${url}/ui/dc1/${path}`);
            await shows(/30,?00\d/);
          }
          await setStatus(site.put, 12_345, 'critical');
          await shows(/host-12345/);
          await setStatus(site.put, 12_345, 'passing');
        }
      },
    );
  },
);

test.runIf(process.platform === 'linux')(`apply manages ${COUNT} instances`, SLOW, async () => {
  const site = await start();
  onTestFinished(() => site.stop(), SLOW.timeout);
  const file = join(site.cluster.folder, 'targets.csv');
  const apply = async (member, hosts) => {
    const rows = hosts.map((host) => `${SERVICE},${addressOf(host)},9100,${TAG}`);
    writeFileSync(file, ['name,address,port,tags', ...rows].join('\n'));
    const run = site.cluster.cli(member, ['apply', '-f', file, '-owner', 'monitoring', '-prune', '-yes']);
    const { code, output } = await run;
    expect(code, output.slice(-2000)).toBe(0);
    return output;
  };
  const hostsFrom = (first) => Array.from({ length: COUNT }, (_, n) => first + n);
  expect(await apply(site.gateway, hostsFrom(0))).toContain(`Plan: ${COUNT} to add`);
  for (const [n, member] of site.members.entries())
    expect(await apply(member, hostsFrom(n + 1))).toContain('Plan: 1 to add, 0 to change, 1 to remove');
  for (const port of site.dnsPorts)
    expect((await addresses(port, `${SERVICE}.service`)).length).toBeGreaterThan(70);
  expect(JSON.parse(await read(site.gateway, 'prometheus/sd'))).toHaveLength(COUNT);
});
