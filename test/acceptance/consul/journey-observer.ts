/**
 * The application of journey.test.ts. Through the gateway it registers, sends heartbeats, looks itself up and contends for
 * a lock with itself, and it watches Prometheus's targets. Files in the working directory pause it. Faults start with `lost`.
 */

import { existsSync } from 'node:fs';
import { pause, realEnv } from '../../../shared/env.ts';
import { requestText } from '../../../shared/testing/request.ts';

const [token = ''] = process.argv.slice(2);
const say = (line: string) => process.stdout.write(`${line}\n`);
const rest = () => pause(realEnv.clock, 250);
const call = async (path: string, body?: string) =>
  JSON.parse((await requestText(`http://127.0.0.1:8510/v1/${path}`, { token, body })) || 'null');

const APP = {
  ID: 'app-1',
  Name: 'app',
  Address: '10.0.0.6',
  Port: 80,
  Check: { TTL: '1h', Status: 'passing' },
};

/** @param flag a file whose presence pauses the step */
async function repeat(name: string, flag: string, step: () => Promise<unknown>): Promise<never> {
  for (; ; await rest())
    if (existsSync(flag)) say(`paused ${name}`);
    else await step().catch((error: unknown) => say(`lost ${name}: ${error}`));
}

async function beat(): Promise<void> {
  try {
    await call('agent/check/pass/service:app-1', '');
    say('beat');
  } catch {
    await call('agent/service/register', JSON.stringify(APP));
    say('registered');
  }
}

let hasFound = false;
async function look(): Promise<void> {
  const isFound = (await call('health/service/app?passing')).length > 0;
  if (hasFound) say(isFound ? 'found' : 'lost instance');
  hasFound ||= isFound;
}

let holders = 0;
async function contend(): Promise<void> {
  // Both clusters have a server of this name. A session on a client would keep it from moving.
  const session = JSON.stringify({ Node: 'server1', Checks: [], NodeChecks: [], LockDelay: '1ms' });
  const { ID } = await call('session/create', session);
  if (await call(`kv/app/lock?acquire=${ID}`, '')) {
    say(++holders === 1 ? 'locked' : 'lost exclusion');
    await rest();
    holders--;
    await call(`kv/app/lock?release=${ID}`, '');
  }
  await call(`session/destroy/${ID}`, '');
}

let hasTarget = false;
async function watchTargets(): Promise<void> {
  // Prometheus may still be starting.
  const targets = await requestText('http://127.0.0.1:9090/api/v1/targets').catch(String);
  const isFound = targets.includes(`${APP.Address}:${APP.Port}`);
  if (hasTarget) say(isFound ? 'target' : 'lost target');
  hasTarget ||= isFound;
}

await Promise.all([
  repeat('heartbeat', 'no-gateway', beat),
  repeat('lookup', 'no-gateway', look),
  repeat('first', 'no-locks', contend),
  repeat('second', 'no-locks', contend),
  repeat('Prometheus', 'no-prometheus', watchTargets),
]);
