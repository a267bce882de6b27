/** OpenTofu splits a large state into chunks only after a 413, which the gateway must deliver cleanly. */

import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { runScenario } from './scenario.ts';

await runScenario('OpenTofu', 1, async ({ api, commands: [setup, apply], sh }) => {
  await sh(setup);
  const payload = randomBytes(2 ** 20).toString('hex');
  writeFileSync('payload', payload);
  writeFileSync('main.tf', 'output "payload" {\n value = file("payload")\n sensitive = true\n}\n');
  await sh(apply);
  assert.ok((await api<string[]>('kv/tofu/?keys')).length > 4);
  assert.ok((await sh('tofu output -raw payload')) === payload, 'the state differs');

  const { ID } = await api<{ ID: string }>('session/create', {});
  // The flags mark a key as a lock of Consul's Go client.
  assert.equal(await api(`kv/tofu/app/.lock?acquire=${ID}&flags=3304740253564472344`, ''), true);
  await assert.rejects(sh(apply), /Error acquiring the state lock/);
});
