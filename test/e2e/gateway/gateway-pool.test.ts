/**
 * The virtual agent distributes services across client agents, routes to their owners and moves them after
 * kill -9.
 */

import { afterAll, beforeAll, expect, test } from 'vitest';
import type { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../launch/member.ts';
import { fetchJson } from '../../../launch/programs.ts';
import { AbortPolling, eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startSecuredCluster } from '../security.ts';

const IDS = Array.from({ length: 20 }, (_, i) => `api-${i}`);

let pool: LocalCluster;
let gateway: string;

beforeAll(async () => {
  pool = await startSecuredCluster({ servers: 3, clients: 2 });
  gateway = pool.firstGateway.url;
});

afterAll(() => pool?.stop());

interface Instance {
  readonly Node: string;
  readonly ServiceID: string;
}

interface Check {
  readonly CheckID: string;
  readonly Status: string;
  readonly Output: string;
}

const put = async (path: string, body?: object) =>
  (await request(gateway + path, { method: 'PUT', body })).status;

const register = (ID: string, Port = 80) =>
  put('/v1/agent/service/register', { ID, Name: 'api', Port, Check: { TTL: '10m' } });
const listed = async (url: string) =>
  Object.keys((await fetchJson<object>(`${url}/v1/agent/services`)) ?? {});
const catalog = async () => (await fetchJson<Instance[]>(`${gateway}/v1/catalog/service/api`)) ?? [];
const ownersOf = async (id: string) =>
  (await catalog()).filter(({ ServiceID }) => ServiceID === id).map(({ Node }) => Node);
const clients = () => pool.agents.filter(({ role }) => role === 'client');

async function ownerOf(id: string): Promise<AgentMember> {
  for (const agent of pool.agents) if ((await listed(agent.url)).includes(id)) return agent;
  throw new Error(`no agent has ${id}`);
}

test('services are distributed across all client agents and listed together', async () => {
  expect(new Set(await Promise.all(IDS.map((id) => register(id))))).toEqual(new Set([200]));
  expect((await listed(gateway)).toSorted()).toEqual(IDS.toSorted());
  expect(await catalog()).toHaveLength(20);
  const shares = () => Promise.all(clients().map(({ url }) => listed(url)));
  await expect.poll(async () => (await shares()).flat().toSorted()).toEqual(IDS.toSorted());
  for (const share of await shares()) expect(share.length).toBeGreaterThan(0);
});

test('re-registering updates a service on its current agent', async () => {
  const owner = await ownerOf('api-0');
  expect(await register('api-0', 81)).toBe(200);
  await eventually(async () => {
    const service = await fetchJson<{ Port: number }>(`${owner.url}/v1/agent/service/api-0`);
    return service?.Port === 81;
  }, 'the new port');
  expect(await ownersOf('api-0')).toEqual([owner.name]);
});

test('a heartbeat reaches the agent that has the check', async () => {
  for (const id of IDS) expect(await put(`/v1/agent/check/pass/service:${id}?note=beat-${id}`)).toBe(200);
  for (const { url } of clients()) {
    const checks = Object.values((await fetchJson<Record<string, Check>>(`${url}/v1/agent/checks`)) ?? {});
    expect(checks.map(({ Status, Output }) => `${Status} ${Output}`).toSorted()).toEqual(
      checks.map(({ CheckID }) => `passing beat-${CheckID.slice('service:'.length)}`).toSorted(),
    );
  }
  await eventually(
    async () => (await fetchJson<unknown[]>(`${gateway}/v1/health/service/api?passing`))?.length === 20,
    'all passing in the catalog',
  );
});

test('a deregistered service is gone everywhere', async () => {
  expect(await put('/v1/agent/service/deregister/api-19')).toBe(200);
  await eventually(async () => (await ownersOf('api-19')).length === 0, 'gone');
  expect(await listed(gateway)).not.toContain('api-19');
  // An agent learns of a removal after its commit.
  for (const { url } of clients()) await expect.poll(() => listed(url)).not.toContain('api-19');
});

test('a crashed client blocks no requests, and its services move to another agent', async () => {
  const [dead, survivor] = clients();
  if (dead === undefined || survivor === undefined) throw new Error('two clients are expected');
  const lost = await listed(dead.url);
  const [moved = '', removed = ''] = lost;
  dead.process.kill('SIGKILL');
  await dead.process.exited;
  // Refused connections are enough; gossip need not have detected the failure.
  await eventuallyHolds(async () => {
    const response = await fetch(`${gateway}/v1/agent/services`);
    expect(response.headers.get('x-proconsul-missing-agents') ?? dead.name).toBe(dead.name);
    // Its services may still be moving to the survivor.
    expect(Object.keys((await response.json()) as object).toSorted()).toEqual(
      (await listed(survivor.url)).toSorted(),
    );
  });
  expect(await register('api-20')).toBe(200);
  expect(await ownersOf('api-20')).toEqual([survivor.name]);
  // An agent learns of a placement after its commit.
  await expect.poll(() => listed(survivor.url)).toContain('api-20');

  await eventually(async () => {
    const owners = await Promise.all(lost.map(ownersOf));
    return owners.every((nodes) => nodes.join() === survivor.name);
  }, 'everything it had to be on the survivor');
  expect(await register(moved)).toBe(200);
  expect(await ownersOf(moved)).toEqual([survivor.name]);
  expect(await put(`/v1/agent/service/deregister/${removed}`)).toBe(200);
  expect(await ownersOf(removed)).toEqual([]);
});

test('a restarted agent rejoins the virtual agent', async () => {
  const back = clients()[0];
  if (back === undefined) throw new Error('two clients are expected');
  back.start();
  await pool.waitUntilReady();
  await eventually(async () => {
    const checks = await fetchJson<Check[]>(`${gateway}/v1/health/node/${back.name}`);
    return checks?.some(({ CheckID, Status }) => CheckID === 'serfHealth' && Status === 'passing');
  }, 'it is alive again');
  expect(await listed(back.url)).toEqual([]);
  const before = (await catalog()).length;
  // The gateway discovers it on a later pool refresh.
  let added = 0;
  await eventually(async () => {
    if ((await register(`late-${added++}`)) !== 200) throw new AbortPolling('a registration was refused');
    return (await listed(back.url)).length > 0;
  }, 'it to be given a service');
  expect(await catalog()).toHaveLength(before + added);
});
