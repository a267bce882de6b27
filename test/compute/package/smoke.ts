/**
 * Exercises the package that is installed in the current directory: CLI, a persistent agent, gateway and client.
 * A plain script without dependencies, so that it runs on every supported Node version and operating system.
 */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { freePorts, portFlags } from '../../../launch/programs.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';

const require = createRequire(resolve('package.json'));
const { createClient }: typeof import('proconsul/client') = require('proconsul/client');
const manifestPath = require.resolve('proconsul/package.json');
const bin = (name: string): string => join(dirname(manifestPath), require(manifestPath).bin[name]);

const directory = mkdtempSync(join(tmpdir(), 'proconsul smoke 测试 '));
const portsOf = await freePorts(3);
const agentUrl = `http://127.0.0.1:${portsOf(0).http}`;
const gatewayAddress = `127.0.0.1:${portsOf(1).http}`;
const client = createClient({ address: `http://${gatewayAddress}` });
const agentArgs = ['agent', '-server', '-bootstrap', '-node=smoke', `-data-dir=${join(directory, 'data')}`];

const startAgent = (): LocalProcess =>
  startProcess({ name: 'agent', args: [bin('proconsul'), ...agentArgs, ...portFlags(portsOf(0))] });
let agent = startAgent();
const gateway = startProcess({
  name: 'gateway',
  args: [bin('proconsul-gateway'), `-listen=${gatewayAddress}`, `-nodes=${agentUrl}`, '-processes=2'],
});

try {
  await untilHealthy('consul');
  await client.agent.services.register({
    Name: 'web',
    Port: 8080,
    Check: { HTTP: `${agentUrl}/v1/status/leader`, Interval: '1s' },
  });
  await untilHealthy('web');
  assert.equal((await client.health.service('web'))[0]?.Service.Port, 8080);
  assert.match(await (await fetch(`http://${gatewayAddress}/ui/`)).text(), /<html/);

  const embedded = require('proconsul/gateway').createGateway({ nodes: [agentUrl] });
  try {
    assert.match(
      await (await embedded.app.request('/v1/catalog/service/web')).text(),
      /"ServicePort": ?8080/,
    );
  } finally {
    await embedded.close();
  }

  await client.kv.put('greeting', 'hello');
  const snapshot = join(directory, 'backup.snap');
  assert.match(cli('snapshot', 'save', snapshot), /^Saved/);
  await client.kv.delete('greeting');
  assert.match(cli('snapshot', 'restore', snapshot), /^Restored/);
  assert.match(cli('services', 'register', '-name=db'), /^Registered/);
  assert.match(cli('lock', 'job', 'echo locked'), /^locked/);
  assert.match(cli(...agentArgs, ...portFlags(portsOf(2))), /in use by another agent/);

  await agent.stop('SIGKILL');
  agent = startAgent();
  await untilHealthy('db');
  assert.ok('db' in (await createClient({ address: agentUrl }).agent.services.list()));
  assert.equal(cli('kv', 'get', 'greeting'), 'hello\n');
  console.log(`smoke test passed on ${process.platform} with Node ${process.version}`);
} catch (error) {
  console.error(agent.output(), gateway.output());
  throw error;
} finally {
  await Promise.all([gateway.stop(), agent.stop()]);
  rmSync(directory, { recursive: true, maxRetries: 5 });
}

async function untilHealthy(service: string): Promise<void> {
  await eventually(async () => {
    if (!agent.isRunning() || !gateway.isRunning()) throw new AbortPolling('a process exited');
    return (await client.health.service(service, { passing: true })).length === 1;
  }, `a healthy instance of ${service}`);
}

/** @returns standard output followed by standard error */
function cli(...args: string[]): string {
  const { stdout, stderr } = spawnSync(process.execPath, [bin('proconsul'), ...args], {
    env: { ...process.env, CONSUL_HTTP_ADDR: agentUrl },
    encoding: 'utf8',
    timeout: 120_000,
  });
  return stdout + stderr;
}
