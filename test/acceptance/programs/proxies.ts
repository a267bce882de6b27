/** Held requests behind nginx and HAProxy: with their default limits, and with the settings in the manual. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HealthCheck } from 'proconsul/client';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { runScenario, type Scenario, UNPRIVILEGED } from './scenario.ts';

type ProxyName = 'nginx' | 'haproxy';

const PROXY = '127.0.0.1:8400';
const MANUAL = readFileSync(join(import.meta.dirname, '../../../docs/gateway/crash-detection.md'), 'utf8');
const COMMANDS = {
  nginx: `${UNPRIVILEGED} nginx -e stderr -c "$PWD/proxy.conf" -g "daemon off; pid $PWD/proxy.pid; error_log stderr warn;"`,
  haproxy: 'haproxy -f proxy.conf',
};
const DEFAULTS = {
  nginx: `events {}
    http { server { listen ${PROXY}; location / { proxy_pass http://gateway.example:8500; } } }`,
  haproxy: `listen registry\n mode http\n bind ${PROXY}\n server gateway gateway.example:8500\n`,
};

await runScenario([], 1, async (scenario) => {
  await detectCrash(scenario, 'nginx');
  await detectCrash(scenario, 'haproxy');
  await limitHeldRequests(scenario);
  await exhaustProxy(scenario);
});

/** The limit from `init` keeps the held requests below the proxy's capacity. */
async function limitHeldRequests(scenario: Scenario): Promise<void> {
  await using _proxy = await startProxy(scenario, 'nginx', DEFAULTS.nginx, scenario.gateway);
  const fleet = await startFleet(scenario, 'limited', 300);
  await scenario.until(async () => (await heldAt(scenario, scenario.gateway)) === 100);
  await fleet.expectHealthy();
  await fleet.stop();
}

/** HAProxy has room for every held request. When nginx replaces it, they all compete for 512 connections at once. */
async function exhaustProxy(scenario: Scenario): Promise<void> {
  const gateway = await scenario.cluster.gateway('unlimited', { GATEWAY_MAX_HELD_PER_ADDRESS: '0' });
  await gateway.run(CURRENT);
  await scenario.until(() => requestText(`${gateway.url}/ready`));
  const haproxy = await startProxy(scenario, 'haproxy', DEFAULTS.haproxy, gateway);
  const fleet = await startFleet(scenario, 'current', 1000);
  await scenario.until(async () => (await heldAt(scenario, gateway)) > 512);
  await fleet.expectHealthy();
  assert.match(gateway.process.output(), /held requests may exhaust a proxy/);
  assert.match((await scenario.cluster.cli(gateway, ['doctor'])).output, /Warning: held-requests: /);

  await haproxy[Symbol.asyncDispose]();
  await using nginx = await startProxy(scenario, 'nginx', DEFAULTS.nginx, gateway);
  await scenario.until(() => nginx.output().includes('worker_connections are not enough'));
  await fleet.expectHealthy();
  await startFleet(scenario, 'late', 10);
}

async function startFleet(scenario: Scenario, name: string, count: number) {
  const { api, until } = scenario;
  const filter = encodeURIComponent(`ServiceID matches "^${name}-"`);
  const idsIn = async (state: string) =>
    (await api<HealthCheck[]>(`health/state/${state}?filter=${filter}`)).map(({ ServiceID }) => ServiceID);
  const fleet = startProgram(scenario, 'client-fleet.ts', `${PROXY} ${name} ${count}`);
  await until(() => fleet.output().includes('registered'));
  let rounds = 0;
  return {
    stop: () => fleet.stop('SIGKILL'),
    /** Every client delivers a heartbeat, and no TTL expires meanwhile. */
    async expectHealthy() {
      const expired = new Set<string>();
      const done = `delivered ${++rounds}`;
      fleet.kill('SIGHUP');
      await until(async () => {
        for (const id of await idsIn('critical')) expired.add(id);
        return fleet.output().includes(done);
      });
      assert.deepEqual([...expired], []);
      assert.equal((await idsIn('passing')).length, count);
    },
  };
}

async function heldAt({ cluster: { token } }: Scenario, gateway: Member): Promise<number> {
  const metrics = await requestText(`${gateway.url}/metrics`, { token });
  return Number(/^proconsul_gateway_held_requests (\d+)/m.exec(metrics)?.[1]);
}

/** With a TTL of an hour, only the end of the held request can remove the instance. */
async function detectCrash(scenario: Scenario, name: ProxyName): Promise<void> {
  const { api, gateway, until } = scenario;
  const [, settings = ''] = new RegExp(`\`\`\`${name}\n([^\`]+)`).exec(MANUAL) ?? [];
  await using _proxy = await startProxy(scenario, name, settings, gateway);
  const app = startProgram(scenario, 'crash-app.ts', `${PROXY} ${name} 9000 3600000`);
  await until(() => app.output().includes('registered') && app.output().includes('accepted'));
  await until(async () => (await heldAt(scenario, gateway)) === 1);
  await app.stop('SIGKILL');
  await until(async () => (await api<HealthCheck[]>(`health/checks/${name}`))[0]?.Status === 'critical');
}

async function startProxy({ start, until }: Scenario, name: ProxyName, settings: string, gateway: Member) {
  writeFileSync(
    'proxy.conf',
    settings
      .replace('gateway.example:8500', new URL(gateway.url).host)
      .replace('proxy.example:8400', PROXY)
      .replace('http {', 'http { access_log off;'),
  );
  const proxy = start(COMMANDS[name]);
  await until(() => requestText(`http://${PROXY}/ready`));
  return {
    output: () => proxy.output(),
    // nginx has to stop its worker.
    [Symbol.asyncDispose]: async () => void (await proxy.stop(name === 'nginx' ? 'SIGTERM' : 'SIGKILL')),
  };
}

function startProgram({ cluster, start }: Scenario, file: string, args: string) {
  return start(`TOKEN=${cluster.token} "${process.execPath}" "${join(import.meta.dirname, file)}" ${args}`);
}
