/** Floating services survive their agents, always appear exactly once, and stay deregistered. */

import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { TOKENS } from '../../secured-config.ts';
import { startSecuredCluster, useSecuredCluster } from '../security.ts';

useSecuredCluster();

let pool: LocalCluster;
let gateway: string;
let application: Server;

beforeAll(async () => {
  application = createServer((_request, response) => response.end('well'));
  await new Promise<void>((resolve) => application.listen(0, '127.0.0.1', resolve));
  pool = await startSecuredCluster({ servers: 3, clients: 2 });
  gateway = pool.firstGateway.url;
});

afterAll(async () => {
  await pool?.stop();
  application.close();
});

interface Entry {
  readonly Node: { readonly Node: string };
  readonly Service: { readonly ID: string };
  readonly Checks: readonly { readonly CheckID: string; readonly Status: string }[];
}

const put = async (path: string, body?: object) =>
  (await request(gateway + path, { method: 'PUT', body })).status;
const instances = async (name: string, query = '') =>
  (await fetchJson<Entry[]>(`${gateway}/v1/health/service/${name}${query}`)) ?? [];
const ownersOf = async (name: string) => (await instances(name)).map(({ Node }) => Node.Node);
const heartbeat = (id: string) => put(`/v1/agent/check/pass/${id}-ttl`);

function register(name: string): Promise<number> {
  const { port } = application.address() as AddressInfo;
  return put('/v1/agent/service/register', {
    ID: name,
    Name: name,
    Address: '127.0.0.1',
    Port: port,
    Checks: [
      { CheckID: `${name}-ttl`, TTL: '10m' },
      { CheckID: `${name}-http`, HTTP: `http://127.0.0.1:${port}/`, Interval: '1s' },
    ],
  });
}

async function agentOf(name: string): Promise<AgentMember> {
  const [owner] = await ownersOf(name);
  const agent = pool.agents.find((candidate) => candidate.name === owner);
  if (agent === undefined) throw new Error(`no agent owns ${name}`);
  return agent;
}

async function passing(name: string): Promise<void> {
  expect(await heartbeat(name)).toBe(200);
  await eventually(async () => (await instances(name, '?passing')).length === 1, `${name} passes`);
}

/** Watches the passing instances and records each response as `node`, `node+node` or ''. */
function watch(name: string) {
  const seen: string[] = [];
  const controller = new AbortController();
  const run = async () => {
    for (let index = '0'; !controller.signal.aborted;) {
      const url = `${gateway}/v1/health/service/${name}?passing&wait=10s&index=${index}`;
      const response = await fetch(url, { signal: controller.signal });
      const entries = (await response.json()) as Entry[];
      const nodes = entries.map(({ Node }) => Node.Node).join('+');
      if (seen.at(-1) !== nodes) seen.push(nodes);
      index = response.headers.get('x-consul-index') ?? '0';
    }
  };
  const done = run().catch((error: unknown) => {
    if (!controller.signal.aborted) seen.push(`failed: ${String(error)}`);
  });
  return {
    seen,
    stop: () => {
      controller.abort();
      return done;
    },
  };
}

async function movedFrom(name: string, owner: string): Promise<string> {
  return eventually(
    async () => (await ownersOf(name)).find((node) => node !== owner),
    `${name} to leave ${owner}`,
  );
}

const kill = async (agent: AgentMember) => {
  agent.process.kill('SIGKILL');
  await agent.process.exited;
};

test('a service is in the catalog and on its agent when registration returns', async () => {
  expect(await register('api')).toBe(200);
  expect(await ownersOf('api')).toHaveLength(1);
  expect(Object.keys((await fetchJson<object>(`${gateway}/v1/agent/services`)) ?? {})).toEqual(['api']);
  await passing('api');
});

test('a service survives its agent, always appears exactly once and is still checked', async () => {
  const dead = await agentOf('api');
  const watcher = watch('api');
  await eventually(async () => watcher.seen.length > 0, 'the watcher to begin');
  await kill(dead);
  const beat = heartbeat('api');
  const next = await movedFrom('api', dead.name);
  expect(await beat).toBe(200);
  expect(await put('/v1/agent/service/maintenance/api?enable=false')).toBe(200);
  const assignedNode = pool.agents.find(({ name }) => name === next);
  await eventually(async () => {
    const checks = await fetchJson<Record<string, object>>(`${assignedNode?.url}/v1/agent/checks`);
    return checks !== undefined && 'api-http' in checks && 'api-ttl' in checks;
  }, 'its checks run at the next agent');
  await eventually(() => watcher.seen.length > 1, 'the watcher to see the move');
  expect(await put('/v1/agent/check/fail/api-ttl')).toBe(200);
  await eventually(
    async () => (await instances('api', '?passing')).length === 0,
    'the failure to be reported',
  );
  await watcher.stop();
  expect(watcher.seen.filter((nodes) => nodes !== '')).toEqual([dead.name, next]);
  expect(watcher.seen.indexOf('')).toBe(watcher.seen.indexOf('') === -1 ? -1 : watcher.seen.length - 1);
  await passing('api');
});

test('a restarted agent gets the service back, which stays passing and is never doubled', async () => {
  const [owner = ''] = await ownersOf('api');
  const back = pool.agents.find(({ role, name }) => role === 'client' && name !== owner);
  if (back === undefined) throw new Error('a second client is expected');
  const watcher = watch('api');
  await eventually(async () => watcher.seen.length > 0, 'the watcher to begin');
  back.start();
  await pool.waitUntilReady();
  await eventually(() => watcher.seen.length > 1, 'the watcher to see the move');
  expect(await heartbeat('api')).toBe(200);
  await watcher.stop();
  expect(watcher.seen).toEqual([owner, back.name]);
});

test('a service deregistered while its agent is down does not reappear when the agent restarts', async () => {
  const dead = await agentOf('api');
  await kill(dead);
  expect(await put('/v1/agent/service/deregister/api')).toBe(200);
  expect(await instances('api')).toEqual([]);
  dead.start();
  await pool.waitUntilReady();
  await eventually(async () => {
    const services = await fetchJson<object>(`${dead.url}/v1/agent/services`);
    return services === undefined ? undefined : true;
  }, 'it is alive again');
  const another = await register('other');
  expect([another, await instances('api')]).toEqual([200, []]);
  expect(Object.keys((await fetchJson<object>(`${gateway}/v1/agent/services`)) ?? {})).toEqual(['other']);
});

test('a leaving agent hands over its services', async () => {
  await passing('other');
  const leaving = await agentOf('other');
  const watcher = watch('other');
  await eventually(async () => watcher.seen.length > 0, 'the watcher to begin');
  const response = await fetch(`${leaving.url}/v1/agent/leave`, { method: 'PUT' });
  expect(response.status).toBe(200);
  const next = await movedFrom('other', leaving.name);
  expect(await heartbeat('other')).toBe(200);
  await eventually(() => watcher.seen.length > 1, 'the watcher to see the move');
  await watcher.stop();
  expect(watcher.seen).toEqual([leaving.name, next]);
});

test('a lock held through the gateway survives the agent that created its session', async () => {
  const holder = async () =>
    (await fetchJson<{ Session?: string }[]>(`${gateway}/v1/kv/locks/job/.lock`))?.[0]?.Session;
  const args = [AGENT_PROGRAM, 'lock', `-http-addr=${gateway}`, 'locks/job', 'sleep 600'];
  const locker = startProcess({ name: 'locker', args, env: { CONSUL_HTTP_TOKEN: TOKENS.management } });
  const session = await eventually(holder, 'the lock to be taken');
  const lasting = await fetch(`${gateway}/v1/session/create`, { method: 'PUT' });
  const { ID } = (await lasting.json()) as { ID: string };
  const clients = pool.agents.filter(({ role, process }) => role === 'client' && process.isRunning());
  for (const client of clients) await kill(client);
  for (const { name } of clients)
    await eventually(async () => {
      const checks = await fetchJson<Entry['Checks']>(`${gateway}/v1/health/node/${name}`);
      return checks?.every(({ Status }) => Status === 'critical');
    }, `${name} to be marked as failed`);
  expect(await holder()).toBe(session);
  expect(await fetchJson(`${gateway}/v1/session/info/${ID}`)).toMatchObject([{ ID, Node: '' }]);
  expect(locker.isRunning()).toBe(true);
  await locker.stop('SIGINT');
  await eventually(async () => (await holder()) === undefined, 'the lock to be released');
});
