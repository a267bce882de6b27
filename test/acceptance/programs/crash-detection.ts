/**
 * Crash detection for Node.js and Spring applications behind nginx. It runs inside the Spring scenario, whose cluster
 * it shares. TTLs and intervals of an hour show that an instance left because its crash was detected.
 */

import assert from 'node:assert/strict';
import { Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { createClient, type HealthCheck } from 'proconsul/client';
import { CURRENT } from '../../../launch/member.ts';
import type { LocalProcess } from '../../../launch/process.ts';
import { request, requestText } from '../../../shared/testing/request.ts';
import { type Scenario, UNPRIVILEGED } from './scenario.ts';

const PROXY = '127.0.0.1:8400';
const HOUR_MS = 3_600_000;
const SHORT_TTL_MS = 6000;
const CRASHED = /^Instance stopped listening on 127\.0\.0\.1:\d+/;
const NOT_CURRENT = /heartbeats have had no path/;
const SPRING_FLAGS = [
  `--spring.config.import=consul:${PROXY}`,
  '--spring.cloud.consul.discovery.metadata.proconsul-crash-detection=true',
  '--spring.cloud.consul.discovery.health-check-interval=1h',
].join(' ');
const SPRING_ID = 'orders-127-0-0-1-8080';

type Site = Awaited<ReturnType<typeof openSite>>;

/** Leaves the Spring instance crashed, and no other. @param startSpring takes further flags */
export async function detectCrashes(
  scenario: Scenario,
  startSpring: (flags: string) => LocalProcess,
): Promise<void> {
  const site = await openSite(scenario);
  const spring = startSpring(SPRING_FLAGS);
  await scenario.until(() => spring.output().includes('Started Orders'));
  await scenario.until(async () => {
    await scenario.api(`agent/service/recheck/${SPRING_ID}`, {});
    return (await site.checkOf('orders'))?.Status === 'passing';
  });
  const udp = await site.startApp('udp', HOUR_MS, 'udp');
  await site.untilHeld(1);
  await udp.stop('SIGKILL');
  const removals = site.watchRemovals(['orders', 'udp']);

  await crashAndReturn(site);
  await recheckFromShell(site);
  await surviveOutages(site);
  assert.deepEqual(await removals.stop(), []);
  await expectRemoval(site, 'orders', spring);
  await site.stopProxy();
}

async function crashAndReturn(site: Site): Promise<void> {
  const app = await site.startApp('web', HOUR_MS);
  await site.untilHeld(1);
  await expectRemoval(site, 'web', app);
  const successor = await site.startApp('web', HOUR_MS);
  await site.scenario.until(() => site.isInDns('web'));
  await site.untilHeld(1);
  await expectRemoval(site, 'web', successor);
}

/** Kills the application, and waits until it has left a blocking query, a change stream and DNS. */
async function expectRemoval(site: Site, name: string, app: LocalProcess): Promise<void> {
  const { cluster, until } = site.scenario;
  const client = createClient({ address: PROXY, token: cluster.token });
  const stopping = new AbortController();
  const options = { passing: true, signal: stopping.signal };
  let [isListed, isStreamed] = [false, false];
  const observers = [
    (async () => {
      for await (const { value } of client.health.watch(name, options)) isListed = value.length > 0;
    })(),
    (async () => {
      for await (const change of client.changes({ health: [name], passing: true }, options))
        isStreamed = change.kind === 'snapshot' ? change.entries.length > 0 : change.kind === 'put';
    })(),
  ];
  await until(async () => isListed && isStreamed && (await site.isInDns(name)));
  await app.stop('SIGKILL');
  await until(async () => !isListed && !isStreamed && !(await site.isInDns(name)));
  stopping.abort();
  await Promise.all(observers);
  await site.untilCheck(name, 'critical', CRASHED);
}

async function recheckFromShell({ scenario: { api, sh, until }, token, untilCheck }: Site): Promise<void> {
  let hasAccepted = false;
  const listener = createServer((socket) => {
    hasAccepted = true;
    socket.destroy();
  });
  await once(listener.listen(9100, '127.0.0.1'), 'listening');
  await api('agent/service/register', {
    Name: 'job',
    Address: '127.0.0.1',
    Port: 9100,
    Check: { TTL: '1h' },
  });
  const put = (path: string, secret = token) =>
    sh(
      `curl -s -o /dev/null -w '%{http_code}' -X PUT -H 'X-Consul-Token: ${secret}' 'http://${PROXY}/v1/agent/${path}'`,
    );
  assert.equal(await put('check/pass/service:job?watch-port'), '200');
  await until(() => hasAccepted);
  await untilCheck('job', 'passing');
  await once(listener.close(), 'close');

  const stranger = readFileSync('spring.token', 'utf8').trim();
  assert.equal(await put('service/recheck/job', stranger), '403');
  assert.equal((await request(`http://${PROXY}/v1/agent/service/hold/job`, { token: stranger })).status, 403);
  assert.equal(await put('service/recheck/job'), '200');
  await untilCheck('job', 'critical', CRASHED);
}

/** Each outage lasts until the live instance's TTL has passed, which its output shows. */
async function surviveOutages(site: Site): Promise<void> {
  const { gateway } = site.scenario;
  const outages: Record<string, [begin: () => unknown, end: () => unknown]> = {
    killed: [() => gateway.crash(), () => gateway.run(CURRENT)],
    stopped: [() => gateway.process.kill('SIGSTOP'), () => gateway.process.kill('SIGCONT')],
    restarted: [() => gateway.process.stop('SIGTERM'), () => gateway.run(CURRENT)],
  };
  const live = await site.startApp('live', SHORT_TTL_MS);
  const hung = await site.startApp('hung', SHORT_TTL_MS);
  const removals = site.watchRemovals(['live']);
  await site.untilHeld(2);
  await site.stopProxy();
  await site.startProxy();
  await site.untilHeld(2);

  for (const [name, [begin, end]] of Object.entries(outages)) {
    const victim = await site.startApp(name, SHORT_TTL_MS);
    await site.untilHeld(name === 'killed' ? 3 : 2);
    await begin();
    if (name === 'killed') hung.kill('SIGSTOP');
    await victim.stop('SIGKILL');
    await site.untilCheck(name, 'critical', CRASHED);
    await site.untilCheck('live', 'passing', NOT_CURRENT);
    if (name === 'killed') await site.untilCheck('hung', 'passing', NOT_CURRENT);
    await end();
    await site.untilCheck('live', 'passing', /^$/);
    if (name === 'killed') await site.untilCheck('hung', 'critical', /^TTL expired/);
  }
  assert.deepEqual(await removals.stop(), []);
  await site.scenario.until(async () => (await request(`${gateway.url}/ready`)).status === 200);
  await Promise.all([live.stop('SIGKILL'), hung.stop('SIGKILL')]);
}

async function openSite(scenario: Scenario) {
  const { api, cluster, gateway, start, until } = scenario;
  const [agent] = cluster.clients;
  assert.ok(agent);
  const names = ['web', 'udp', 'job', 'live', 'hung', 'killed', 'stopped', 'restarted'];
  const ServiceIdentities = names.map((ServiceName) => ({ ServiceName }));
  const { SecretID: token } = await api<{ SecretID: string }>('acl/token', { ServiceIdentities });
  await cluster.call(agent, 'agent/token/dns', { Token: token });
  const resolver = new Resolver();
  resolver.setServers([`127.0.0.1:${agent.ports.dns}`]);
  // Observes through an agent, which the outages do not affect.
  const observer = createClient({ address: agent.url, token: cluster.token });
  const checkOf = async (name: string): Promise<HealthCheck | undefined> =>
    (await observer.health.checks(name))[0];

  writeFileSync(
    'proxy.conf',
    `daemon off; master_process off; pid ${process.cwd()}/proxy.pid; error_log stderr; events {}
    http { access_log off; server { listen ${PROXY}; location / { proxy_pass ${gateway.url}; } } }`,
  );
  const accepting = new Set<string>();
  let proxy: LocalProcess;
  const startProxy = async () => {
    proxy = start(`${UNPRIVILEGED} nginx -c "$PWD/proxy.conf"`);
    await until(() => requestText(`http://${PROXY}/health`));
  };
  await startProxy();

  return {
    scenario,
    token,
    checkOf,
    startProxy,
    stopProxy: () => proxy.stop('SIGKILL'),
    async startApp(name: string, ttlMs: number, protocol = 'tcp') {
      const program = `"${process.execPath}" "${join(import.meta.dirname, 'crash-app.ts')}"`;
      const app = start(
        `TOKEN=${token} ${program} ${PROXY} ${name} ${9000 + names.indexOf(name)} ${ttlMs} ${protocol}`,
      );
      await until(() => app.output().includes('registered'));
      // Agents connect once to learn that a port accepts, and remember that across the application's restarts.
      await until(() => protocol === 'udp' || accepting.has(name) || app.output().includes('accepted'));
      accepting.add(name);
      return app;
    },
    untilHeld: (count: number) =>
      until(async () =>
        (await requestText(`${gateway.url}/metrics`, { token: cluster.token })).includes(
          `\nproconsul_gateway_held_requests ${count}\n`,
        ),
      ),
    untilCheck: (name: string, status: string, output = /^/) =>
      until(async () => {
        const check = await checkOf(name);
        assert.ok(check?.Status === status && output.test(check.Output), JSON.stringify(check));
        return true;
      }),
    isInDns: (name: string) =>
      resolver.resolve4(`${name}.service.consul`).then(
        () => true,
        (error) => (error.code === 'ENOTFOUND' ? false : Promise.reject(error)),
      ),
    /** Collects the checks of every state in which one of the services has no passing instance. */
    watchRemovals(services: readonly string[]) {
      const stopping = new AbortController();
      const removals: unknown[] = [];
      const watches = services.map(async (name) => {
        for await (const { value } of observer.health.watch(name, { signal: stopping.signal })) {
          const checks = value.flatMap(({ Checks }) => Checks);
          if (value.length === 0 || checks.some(({ Status }) => Status !== 'passing'))
            removals.push({ name, checks });
        }
      });
      return {
        async stop() {
          stopping.abort();
          await Promise.all(watches);
          return removals;
        },
      };
    },
  };
}
