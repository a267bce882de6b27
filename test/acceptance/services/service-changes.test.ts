/** `services update`, its undo, and `PassingStatusCodes` on secured clusters, also beside 0.6.0. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { releaseBuild } from '../../releases.ts';

let status = 401;
const [port] = await freePorts(1);
const exporter = createServer((_, response) => response.writeHead(status).end());
const Check = { HTTP: `http://127.0.0.1:${port}/`, Interval: '1s', PassingStatusCodes: [401] };
const service = (Name: string, more = {}) => ({ Name, Address: '127.0.0.1', Port: port, ...more });
let cluster: LocalCluster;

beforeAll(async () => {
  await once(exporter.listen(port, '127.0.0.1'), 'listening');
  cluster = await startCluster({ release: releaseBuild('0.6.0'), servers: 1, clients: 1, isSecured: true });
});
afterAll(async () => {
  await cluster.stop();
  exporter.close();
});

async function send(at: Member, method: string, path: string, body: object, more = {}): Promise<string> {
  const headers = { 'X-Consul-Token': cluster.token, ...more };
  const response = await cluster.fetch(at, `agent/service/${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  return `${response.status}${await response.text()}${response.headers.get('x-proconsul-warning') ?? ''}`;
}
const FLOATING = { 'X-Proconsul-Floating': '1' };
const register = (body: object, at: Member = cluster.firstGateway, headers = {}) =>
  send(at, 'PUT', 'register', body, headers);
const entry = async (name: string) => (await cluster.call(cluster.servers[0], `health/service/${name}`))[0];
const statusOf = async (name: string) =>
  (await entry(name))?.Checks.find(({ ServiceID }) => ServiceID)?.Status;
const cli = async (...args: string[]) => (await cluster.cli(cluster.firstGateway, args, CURRENT)).output;

test("0.6.0 refuses status codes, except in a newer agent's own checks", async () => {
  for (const more of [{ Check }, { Connect: { SidecarService: { Check } } }])
    expect(await register(service('a', more))).toMatch(/^400.*PassingStatusCodes/);
  await expect(
    cluster.call(cluster.clients[0], 'agent/check/register', { Name: 'a', ...Check }),
  ).rejects.toThrow('PassingStatusCodes');
  expect(await register(service('old', { Tags: ['x'] }))).toBe('200');
  const check = { http: Check.HTTP, interval: '1s', passing_status_codes: [401] };
  const settings = { service: { name: 'filed', token: cluster.token, check }, host_floating_services: false };
  const agent = await cluster.agent('new', settings, 'client');
  await agent.run(CURRENT);
  await expect.poll(() => statusOf('filed')).toBe('passing');
  expect(await send(agent, 'PATCH', 'filed', { Port: 1 })).toMatch(/^409.*configuration file/);
  expect(await send(agent, 'PATCH', 'old', { Port: 1 })).toMatch(/^500.*Upgrade required/);
  expect(await register(service('a', { Check }), agent, FLOATING)).toMatch(/^500.*Upgrade required/);
});

test('a floating service on a 0.6.0 agent is updated, with history and undo', async () => {
  await cluster.servers[0].run(CURRENT);
  await eventually(() => /raised the protocol level/.test(cluster.servers[0].process.output()), 'level 7');
  await cluster.firstGateway.run(CURRENT);
  await cluster.waitUntilReady();
  const since = new Date().toISOString();
  const flags = ['-add-tag=y', '-remove-tag=x', '-meta=k=v', '-passing-weight=3'];
  expect(await cli('services', 'update', '-id=old', ...flags)).toBe('Updated service: old\n');
  await expect
    .poll(() => cluster.call(cluster.clients[0], 'agent/service/old'))
    .toMatchObject({
      Address: '127.0.0.1',
      Tags: ['y'],
      Meta: { k: 'v' },
      Weights: { Passing: 3, Warning: 1 },
    });
  expect(await cli('history')).toMatch(/old.*Tags/);
  expect(await cli('undo', `-since=${since}`, '-yes')).toContain('Restored 1 ');
  expect((await entry('old')).Service.Tags).toEqual(['x']);

  await register(service('own'), cluster.clients[0]);
  expect(await cli('services', 'update', '-id=own', '-port=1')).toContain('needs Proconsul 0.7.0');
});

test('a check with status codes runs only on agents that know them', async () => {
  const file = join(cluster.folder, 'a.yml');
  writeFileSync(
    file,
    `services:\n- name: a\n  address: 127.0.0.1\n  check: { http: "${Check.HTTP}", interval: 1s, passing_status_codes: [401] }`,
  );
  expect(await cli('apply', '-f', file, '-owner=test', '-yes')).toContain('status 401');
  await expect.poll(() => statusOf('a')).toBe('passing');
  expect((await entry('a')).Node.Node).toBe('server1');
  expect(await cli('apply', '-f', file, '-owner=test', '-yes')).toContain('1 unchanged');

  const refusal = /^400.*PassingStatusCodes needs Proconsul 0.7.0/;
  expect(await register(service('a'), cluster.clients[0], FLOATING)).toMatch(refusal);
  const relayed = { ...FLOATING, 'X-Proconsul-Relay': 'client1' };
  expect(await register(service('old', { Check }), cluster.servers[0], relayed)).toMatch(refusal);

  // A 0.6.0 witness would pass this response, and take the service over.
  status = 200;
  await expect.poll(() => statusOf('a')).toBe('critical');
  expect((await entry('a')).Node.Node).toBe('server1');
});

test('a witness applies the status codes, and a failover skips the 0.6.0 agent', async () => {
  status = 401;
  const agent = await cluster.agent('host', {}, 'client');
  await agent.run(CURRENT);
  await expect.poll(() => register(service('d', { Check }), agent, FLOATING)).toBe('200');
  await expect.poll(() => statusOf('d')).toBe('passing');
  status = 200;
  await expect.poll(() => statusOf('d')).toBe('critical');
  expect((await entry('d')).Checks[1].Output).toContain('Observed by host and server1');
  await agent.crash();
  await expect.poll(async () => (await entry('d'))?.Node.Node).toBe('server1');
  status = 401;
  await expect.poll(() => statusOf('d')).toBe('passing');
});

test('after a rollback, 0.6.0 reports a stored check instead of running it without its status codes', async () => {
  const [agent] = cluster.clients;
  const check = async () => (await cluster.call(agent, 'agent/checks'))['service:e'];
  await agent.run(CURRENT);
  await expect.poll(() => register(service('e', { Check }), agent)).toBe('200');
  await agent.run(releaseBuild('0.6.0'), 'SIGKILL');
  await expect.poll(check).toMatchObject({ Status: 'critical' });
  expect(agent.process.output()).toContain('Failed decoding check file');
  await agent.run(CURRENT, 'SIGKILL');
  await expect.poll(check).toMatchObject({ Status: 'passing' });
});

test.each([
  [{ PassingStatusCodes: [40] }, 'from 200 to 599'],
  [{ HTTP: '', TCP: `127.0.0.1:${port}` }, 'only for HTTP'],
])('refuses %j', async (more, problem) => {
  expect(await register(service('b', { Check: { ...Check, ...more } }))).toContain(problem);
});

test('a cluster on loopback warns only of an erased address', async () => {
  const at = [cluster.servers[0], FLOATING] as const;
  expect(await register({ Name: 'c', Check }, ...at)).toBe('200');
  expect(await register({ Name: 'a', Tags: ['b'] }, ...at)).toMatch(
    /^200the address "127.0.0.1" was removed.*PATCH/,
  );
});
