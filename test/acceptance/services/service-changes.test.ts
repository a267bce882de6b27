/** `services update`, its undo, and `PassingStatusCodes` on a secured cluster. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { freePorts } from '../../../shared/testing/ports.ts';

let status = 401;
const [port] = await freePorts(1);
const exporter = createServer((_, response) => response.writeHead(status).end());
const Check = { HTTP: `http://127.0.0.1:${port}/`, Interval: '1s', PassingStatusCodes: [401] };
const service = (Name: string, more = {}) => ({ Name, Address: '127.0.0.1', Port: port, ...more });
let cluster: LocalCluster;

beforeAll(async () => {
  await once(exporter.listen(port, '127.0.0.1'), 'listening');
  cluster = await startCluster({ servers: 1, clients: 1, isSecured: true });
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

test('a check from a file has status codes, and its service cannot be patched', async () => {
  expect(await register(service('old', { Tags: ['x'] }))).toBe('200');
  const check = { http: Check.HTTP, interval: '1s', passing_status_codes: [401] };
  const settings = { service: { name: 'filed', token: cluster.token, check }, host_floating_services: false };
  const agent = await cluster.agent('new', settings, 'client');
  await agent.run(CURRENT);
  await expect.poll(() => statusOf('filed')).toBe('passing');
  expect(await send(agent, 'PATCH', 'filed', { Port: 1 })).toMatch(/^409.*configuration file/);
});

test('a floating service is updated, with history and undo', async () => {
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
});

test('`apply` registers a check with status codes', async () => {
  const file = join(cluster.folder, 'a.yml');
  writeFileSync(
    file,
    `services:\n- name: a\n  address: 127.0.0.1\n  check: { http: "${Check.HTTP}", interval: 1s, passing_status_codes: [401] }`,
  );
  expect(await cli('apply', '-f', file, '-owner=test', '-yes')).toContain('status 401');
  await expect.poll(() => statusOf('a')).toBe('passing');
  expect(await cli('apply', '-f', file, '-owner=test', '-yes')).toContain('1 unchanged');

  status = 200;
  await expect.poll(() => statusOf('a')).toBe('critical');
});

test('a witness applies the status codes, and so does the next agent after a failover', async () => {
  status = 401;
  const agent = await cluster.agent('host', {}, 'client');
  await agent.run(CURRENT);
  await expect.poll(() => register(service('d', { Check }), agent, FLOATING)).toBe('200');
  await expect.poll(() => statusOf('d')).toBe('passing');
  status = 200;
  await expect.poll(() => statusOf('d')).toBe('critical');
  expect((await entry('d')).Checks[1].Output).toContain('Observed by host and client1');
  await agent.crash();
  await expect.poll(async () => (await entry('d'))?.Node.Node).toBe('client1');
  status = 401;
  await expect.poll(() => statusOf('d')).toBe('passing');
});

test('an agent keeps the status codes of its own check through a restart', async () => {
  const [agent] = cluster.clients;
  expect(await register(service('e', { Check }), agent)).toBe('200');
  await agent.run(CURRENT, 'SIGKILL');
  await expect
    .poll(async () => (await cluster.call(agent, 'agent/checks'))['service:e'])
    .toMatchObject({ Status: 'passing' });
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
  expect(await register(service('f'), ...at)).toBe('200');
  expect(await register({ Name: 'f', Tags: ['b'] }, ...at)).toMatch(
    /^200the address "127.0.0.1" was removed.*PATCH/,
  );
});
