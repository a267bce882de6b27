/** A Spring Boot application that registers, discovers and reads its configuration through the gateway. */

import assert from 'node:assert/strict';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { request } from '../../../shared/testing/request.ts';
import { FREQUENT_REPORTS, startConsumers } from './consumers.ts';
import { detectCrashes } from './crash-detection.ts';
import { spareGreetingServer, spareSerialServer } from './fragile-servers.ts';
import { CACHE, runScenario, type Scenario } from './scenario.ts';

const QUICK_START = '-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -Xms128m';

const read = async (path: string): Promise<string> => (await request(`http://127.0.0.1:8080/${path}`)).text;

await runScenario('Spring Cloud Consul', 3, steps, FREQUENT_REPORTS);

async function steps(scenario: Scenario): Promise<void> {
  const { api, commands, killLeader, sh, start, until } = scenario;
  const [setup, run] = commands;
  await sh(setup);
  symlinkSync(join(CACHE, 'programs/spring/target/orders.jar'), 'orders.jar');
  for (const [Port, Status] of [
    [1, 'passing'],
    [2, 'critical'],
  ] as const)
    await api('agent/service/register', {
      ID: `stock${Port}`,
      Name: 'stock',
      Port,
      Check: { TTL: '1h', Status },
    });
  const startSpring = (flags = '') => start(`JAVA_TOOL_OPTIONS='${QUICK_START}' ${run?.trim()} ${flags}`);
  await detectCrashes(scenario, startSpring);
  await spareSerialServer(scenario);
  await spareGreetingServer(scenario);

  // Takes the place of the crashed instance.
  const app = startSpring();
  const consumers = await startConsumers(scenario, () => read('instances/stock'));
  await until(async () => (await read('instances/orders')) === '[8080]');
  assert.equal(await read('greeting'), 'hello');
  assert.equal(await read('instances/stock'), '[1]');
  await discoverDuringReloads(scenario);
  const since = await consumers.expectAll();

  await killLeader(async () => {
    assert.equal(await read('instances/stock'), '[1]');
    await sh('proconsul kv put config/orders/greeting welcome');
  });
  await scenario.untilCurrent(async () => (await read('greeting')) === 'welcome');
  assert.equal(await read('instances/orders'), '[8080]');
  assert.ok((await consumers.expectAll()) > since);
  await consumers.expectRestore();
  await consumers.expectCommands();

  await app.stop('SIGTERM', 120_000);
  assert.deepEqual(await api('catalog/service/orders'), []);
}

/** Without the guide's `never-refreshable`, Spring drops its token during a reload, and finds no instance. */
async function discoverDuringReloads({ sh, until }: Scenario): Promise<void> {
  const found = new Set<string>();
  let isReloading = true;
  const lookups = Array.from({ length: 4 }, async () => {
    while (isReloading) found.add(await read('instances/stock'));
  });
  for (const greeting of ['hi', 'hey', 'hello']) {
    await sh(`proconsul kv put config/orders/greeting ${greeting}`);
    await until(async () => (await read('greeting')) === greeting);
  }
  isReloading = false;
  await Promise.all(lookups);
  assert.deepEqual([...found], ['[1]']);
}
