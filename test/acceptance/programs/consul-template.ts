/** Two consul-template processes that share their queries, and render a key and 50 instances. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import { runScenario } from './scenario.ts';
import { addresses, PORT, register, startInstances } from './web-instances.ts';

const FILES = ['upstream.conf', 'second.conf'];

function rendered(file: string): string[] {
  return readFileSync(file, 'utf8').trim().split('\n').slice(1).sort();
}

function expected(keepalive: number, first: number, last: number): string[] {
  return [
    `keepalive ${keepalive};`,
    ...addresses(first, last).map((each) => `server ${each}:${PORT};`),
  ].sort();
}

await runScenario('consul-template', 3, async (scenario) => {
  const { api, commands, killLeader, sh, start, untilCurrent } = scenario;
  const [setup, run] = commands;
  await sh(setup);
  await startInstances(scenario, 50);
  // Records the number of instances in every version of a file.
  writeFileSync('count.sh', 'grep -c ^server "$1" >>counts || true');
  for (const file of FILES) start(run?.replace('upstream.conf', `'${file}:sh count.sh ${file}'`));
  const untilRendered = async (lines: readonly string[]) => {
    for (const file of FILES) await untilCurrent(() => isDeepStrictEqual(rendered(file), lines));
  };
  await untilRendered(expected(16, 1, 50));
  assert.notDeepEqual(await api('kv/consul-template/?keys'), []);

  await killLeader(() => api('kv/web/keepalive', 32));
  await untilRendered(expected(32, 1, 50));
  assert.deepEqual(new Set(readFileSync('counts', 'utf8').trim().split('\n')), new Set(['50']));

  await api('agent/service/deregister/web1', {});
  await register(scenario, 51);
  await untilRendered(expected(32, 2, 51));
});
