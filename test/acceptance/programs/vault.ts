/** Two Vault servers that use the gateway for storage, leader election and service registration. */

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import { request } from '../../../shared/testing/request.ts';
import { runScenario } from './scenario.ts';

const [FIRST, SECOND] = [8200, 8210];
let rootToken = '';

async function vault(port: number, path: string, body?: object): Promise<Record<string, unknown>> {
  const headers = { 'X-Vault-Token': rootToken };
  const { status, text } = await request(`http://127.0.0.1:${port}/v1/${path}`, { headers, body });
  assert.ok(status < 300, `${path}: ${text}`);
  return JSON.parse(text || '{}');
}

await runScenario('Vault', 3, async ({ api, commands: [setup, run], killLeader, sh, start, until }) => {
  await sh(setup);
  writeFileSync('second.hcl', readFileSync('vault.hcl', 'utf8').replaceAll(`:${FIRST}`, `:${SECOND}`));
  const first = start(run);
  start(run?.replace('vault.hcl', 'second.hcl'));
  for (const port of [FIRST, SECOND]) await until(() => vault(port, 'sys/seal-status'));
  const { keys, root_token } = await vault(FIRST, 'sys/init', { secret_shares: 1, secret_threshold: 1 });
  rootToken = String(root_token);
  const portsOf = async (tag: string) =>
    (await api<HealthEntry[]>(`health/service/vault?passing&tag=${tag}`))
      .map(({ Service }) => Service.Port)
      .join();
  for (const [port, tag] of [
    [FIRST, 'active'],
    [SECOND, 'standby'],
  ] as const) {
    await vault(port, 'sys/unseal', { key: String(keys) });
    await until(async () => (await portsOf(tag)) === String(port));
  }
  await until(() => vault(FIRST, 'sys/mounts/secret', { type: 'kv' }));
  await vault(FIRST, 'secret/before', { value: 'before' });
  const lockHolder = async () => (await api<{ Session: string }[]>('kv/vault/core/lock'))[0]?.Session;
  const session = await lockHolder();

  assert.ok(session);
  await killLeader(() => vault(FIRST, 'secret/after', { value: 'after' }));
  assert.equal(await lockHolder(), session);

  await first.stop();
  await until(async () => (await portsOf('active')) === String(SECOND));
  for (const value of ['before', 'after'])
    assert.deepEqual((await until(() => vault(SECOND, `secret/${value}`))).data, { value });
});
