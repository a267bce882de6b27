/** Registration, locks, balancing and configuration against an agent, a secured gateway and a real Consul. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import {
  createClient,
  InstanceUnavailableError,
  NoHealthyInstanceError,
  type ProconsulClient,
} from 'proconsul/client';
import { startServer } from 'proconsul/testing';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { consulFlags } from '../../../launch/consul.ts';
import { startDevAgent } from '../../../launch/dev-agent.ts';
import { startProcess } from '../../../launch/process.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { createToken } from '../../e2e/security.ts';
import { findConsul } from '../../e2e/tools.ts';
import { TOKENS } from '../../secured-config.ts';

const consul = findConsul();
const REGISTRIES = {
  'an agent': () => startServer(),
  'a secured gateway': () => startServer({ gateway: true, acl: { token: TOKENS.management } }),
  ...(consul && {
    async Consul() {
      const { url, process } = await startDevAgent({}, consulFlags(consul), consul);
      return { address: url, token: '', close: () => process.stop('SIGKILL') };
    },
  }),
};
const servers = {};
const clients: Record<string, ProconsulClient> = {};

// Removal takes over a minute, so the processes crash before the other tests run.
beforeAll(async () => {
  for (const [name, start] of Object.entries(REGISTRIES)) {
    servers[name] = await start();
    const { address, token } = servers[name];
    clients[name] = createClient({ address, token });
    const script = `require('proconsul/client').createClient(${JSON.stringify({ address, token })})
      .register({ Name: 'crashed' }, { ttlMs: 3000 }).then(() => process.kill(process.pid, 'SIGKILL'))`;
    const child = startProcess({ name, args: ['-e', script] });
    expect((await child.exited).signal, child.output()).toBe('SIGKILL');
    expect(await clients[name].catalog.service('crashed')).toHaveLength(1);
  }
});
afterAll(() => Promise.all(Object.values(servers).map((server) => server.close())));

async function listen(text: string) {
  const server = createServer((_, response) => response.setHeader('Connection', 'close').end(text));
  const [Port] = await freePorts(1);
  await once(server.listen(Port, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return { Port, stop: () => once(server.close(), 'close') };
}

describe.each(Object.keys(REGISTRIES))('against %s', (name) => {
  let client: ProconsulClient;
  beforeAll(() => {
    client = clients[name];
  });

  test('replicas register, share requests by weight, fail over and deregister', async () => {
    const [a, b] = [await listen('a'), await listen('b')];
    await using first = await client.register({
      Name: 'api',
      Port: a.Port,
      Weights: { Passing: 3, Warning: 1 },
    });
    await using second = await client.register({ Name: 'api', Port: b.Port });
    await using api = client.service('api');
    const send = async (init?: RequestInit) =>
      (await Promise.all([1, 2, 3, 4].map(async () => (await api.fetch('/', init)).text()))).sort().join('');
    expect(await send()).toBe('aaab');
    await a.stop();
    expect(await send({ method: 'POST', body: 'x' })).toBe('bbbb');
    await first.close();
    await eventuallyHolds(async () => expect(await api.instances()).toMatchObject([{ id: second.id }]));
  });

  test('client.fetch selects by tag, tells failures apart, and instances can be followed', async () => {
    const [a, b] = [await listen('a'), await listen('b')];
    await using _first = await client.register({ Name: 'Shop', Port: a.Port, Tags: ['Old'] });
    const lists = client.service('Shop').watch();
    expect((await lists.next()).value).toMatchObject([{ port: a.Port, tags: ['Old'], meta: {} }]);
    await using _second = await client.register({ Name: 'Shop', Port: b.Port, Meta: { zone: 'x' } });
    for await (const list of lists) if (list.some(({ meta }) => meta.zone === 'x')) break;
    const call = async (host: string, init?: RequestInit) =>
      (await client.fetch(new Request(`http://${host}.consul/`, init))).text();
    expect([await call('Shop.service'), await call('shop.service')].sort()).toEqual(['a', 'b']);
    expect([await call('old.shop.service.dc1'), await call('old.shop.service.dc1')]).toEqual(['a', 'a']);
    await a.stop();
    for (const _ of 'ab') expect(await call('shop.service', { method: 'POST', body: 'x' })).toBe('b');
    await expect(call('old.shop.service')).rejects.toThrow(InstanceUnavailableError);
    await expect(call('new.shop.service')).rejects.toThrow(NoHealthyInstanceError);
  });

  test('configuration never shows part of a transaction, even across prefixes', async () => {
    const write = (n: number) =>
      client.txn(['one/a', 'two/b', 'two/c'].map((Key) => ({ KV: { Verb: 'set', Key, Value: btoa(n) } })));
    await write(0);
    const torn = [];
    const validate = (value) => {
      if (value.a !== value.b || value.b !== value.c) torn.push(value);
      return { value };
    };
    const schema = { '~standard': { validate } };
    // Each of the first requests follows a transaction of its own, so combining any two responses tears one.
    let written = 0;
    let turn = Promise.resolve();
    const interleaved = async (url, init) => {
      const previous = turn;
      const { promise, resolve } = Promise.withResolvers();
      turn = promise;
      await previous;
      if (written < 20) await write(++written);
      const response = fetch(url, init).finally(resolve);
      // After the last transaction, blocking queries wait.
      if (written === 20) resolve();
      return response;
    };
    const { address, token } = servers[name];
    const reader = createClient({ address, token, fetch: interleaved });
    await using config = await reader.config(['one', 'two'], { schema, minIntervalMs: 1 });
    const updates = Array.fromAsync(config);
    await eventually(() => config.value.a === '20');
    await client.txn(['one/', 'two/'].map((Key) => ({ KV: { Verb: 'delete-tree', Key } })));
    await eventually(() => config.value.a === undefined);
    await config.close();
    const seen = (await updates).map(({ a = 21 }) => Number(a));
    expect(torn).toEqual([]);
    expect(seen).toEqual([...new Set(seen)].sort((a, b) => a - b));
  });

  test('heartbeats report the health callback and restore a forgotten instance', async () => {
    let health = () => true;
    await using registration = await client.register(
      { Name: 'worker' },
      { ttlMs: 1500, health: () => health() },
    );
    const until = (check: object) =>
      eventuallyHolds(async () => expect(await client.health.checks('worker')).toMatchObject([check]));
    health = () => new Promise(() => {});
    await until({ Status: 'critical' });
    health = () => 'warning';
    await until({ Status: 'warning' });
    await client.agent.services.deregister(registration.id);
    health = () => true;
    await until({ Status: 'passing', ServiceID: registration.id });
  });

  test('a killed process leaves long before its TTL, except in Consul, which has no recheck', async () => {
    const { address, token } = servers[name];
    const script = `const client = require('proconsul/client').createClient(${JSON.stringify({ address, token })});
      const server = require('node:net').createServer(() => console.log('accepted')).listen(0, '127.0.0.1', () =>
        client.register({ Name: 'killed', ID: 'killed', Address: '127.0.0.1', Port: server.address().port }, { ttlMs: 3.6e6 })
          .then(() => console.log('registered')))`;
    const child = startProcess({ name, args: ['-e', script] });
    onTestFinished(() => child.stop('SIGKILL'));
    await eventually(() => child.output().includes('registered'));
    if (name === 'Consul') {
      await expect(client.agent.services.recheck('killed')).rejects.toMatchObject({ status: 405 });
      expect(child.output()).toBe('registered\n');
    } else {
      await eventually(() => child.output().includes('accepted'));
      await child.stop('SIGKILL');
      await eventually(async () => (await client.health.service('killed', { passing: true })).length === 0);
    }
    await child.stop('SIGKILL');
    await client.agent.services.deregister('killed');
  });

  test('an instance that never passes is reported and removed', async () => {
    const options = { timeoutMs: 300, health: () => Promise.reject(new Error('no database')) };
    await expect(client.register({ Name: 'broken' }, options)).rejects.toThrow('did not become healthy');
    expect(await client.agent.services.list('Service == broken')).toEqual({});
  });

  test('a lock excludes others, notices its loss, and has increasing tokens', async () => {
    await using first = await client.lock('job');
    expect((await client.session.info(first.session))?.NodeChecks ?? []).toEqual([]);
    const cancel = new AbortController();
    const cancelled = client.lock('job', { signal: cancel.signal });
    const waiting = client.lock('job');
    await eventually(async () => (await client.session.list()).length === 3);
    cancel.abort('cancelled');
    await expect(cancelled).rejects.toBe('cancelled');
    await first.close();
    await using second = await waiting;
    expect([first.signal.aborted, second.signal.aborted]).toEqual([true, false]);
    await client.kv.delete('job');
    await eventually(() => second.signal.aborted);
    await using third = await client.lock('job');
    await second.close();
    expect(await client.kv.get('job')).toMatchObject({ Session: third.session });
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
    expect(third.fencingToken).toBeGreaterThan(second.fencingToken);
  });

  test('an ordinary key and an invalid TTL are rejected', async () => {
    await client.kv.put('setting', 'kept');
    await expect(client.lock('setting')).rejects.toThrow('is not a lock');
    expect(await client.kv.text('setting')).toBe('kept');
    await expect(client.elect('short', { ttlMs: 5000 }).next()).rejects.toThrow('Session TTL');
  });

  test('a leader campaigns again after losing its session', async () => {
    const stop = new AbortController();
    let terms = 0;
    for await (const term of client.elect('leader', { value: 'me', lockDelayMs: 1, signal: stop.signal })) {
      expect(await client.kv.get('leader')).toMatchObject({ Session: term.session, Value: btoa('me') });
      if (++terms === 1) await client.session.destroy(term.session);
      else stop.abort();
      await eventually(() => term.signal.aborted);
    }
    expect([terms, (await client.kv.get('leader'))?.Session]).toEqual([2, undefined]);
  });

  test.runIf(consul)('a lock and `consul lock`, which uses the Go client, exclude each other', async () => {
    const env = { CONSUL_HTTP_ADDR: servers[name].address, CONSUL_HTTP_TOKEN: servers[name].token };
    const consulLock = (...args: string[]) => {
      const child = startProcess({ name: 'lock', program: consul, args: ['lock', ...args], env });
      onTestFinished(() => child.stop());
      return child;
    };
    await using first = await client.lock('shared/.lock');
    const refused = consulLock('-timeout=100ms', 'shared', 'true');
    await eventually(() => refused.output().includes('timeout during lock acquisition'));
    const holder = consulLock('shared', 'echo acquired; exec sleep 120');
    await first.close();
    await eventually(() => holder.output().includes('acquired'));
    const waiting = client.lock('shared/.lock');
    await eventually(async () => (await client.session.list()).some(({ Name }) => Name === 'Lock'));
    expect(await Promise.race([waiting, 'pending'])).toBe('pending');
    await holder.stop();
    await using second = await waiting;
    expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
  });
});

test('registration needs only service:write', async () => {
  const { address, agentAddress } = servers['a secured gateway'];
  const { secret: token } = await createToken(address, 'service "own" { policy = "write" }');
  const client = createClient({ address, token });
  await expect(client.register({ Name: 'own' })).rejects.toThrow('needs an Address');
  await expect(client.register({ Name: 'other', Address: '127.0.0.1' })).rejects.toMatchObject({
    status: 403,
  });
  await expect(client.elect('denied').next()).rejects.toMatchObject({ status: 403 });
  await using floating = await client.register({ Name: 'own', Address: '127.0.0.1' });
  await using local = await createClient({ address: agentAddress, token }).register({ Name: 'own' });
  expect(Object.keys(await client.agent.services.list()).sort()).toEqual([floating.id, local.id].sort());
});

test.each([
  ['other', 'passing', 'critical', 'rejected'],
  ['other', 'critical', 'passing', 'fulfilled'],
  ['test', 'passing', 'critical', 'rejected'],
  ['test', 'critical', 'passing', 'fulfilled'],
])(
  'with node %s readable and the same ID %s elsewhere, a %s registration is %s',
  async (node, Status, own, status) => {
    const { agentAddress: address } = servers['a secured gateway'];
    const Name = `twin-${node}-${own}`;
    await clients['a secured gateway'].catalog.register({
      Node: 'other',
      Address: '127.0.0.2',
      Service: { Service: Name },
      Check: { Name, ServiceID: Name, Status },
    });
    const rules = `service "${Name}" { policy = "write" } node "${node}" { policy = "read" }`;
    const client = createClient({ address, token: (await createToken(address, rules)).secret });
    const options = { health: () => own, timeoutMs: own === 'passing' ? 60_000 : 1000 };
    const [outcome] = await Promise.allSettled([client.register({ Name, ID: Name }, options)]);
    await outcome.value?.close();
    expect(outcome).toMatchObject({ status });
  },
);

test('the instances of crashed processes are removed, while live registrations and locks last', async () => {
  await Promise.all(
    Object.values(clients).map(async (client) => {
      await using _registration = await client.register({ Name: 'alive' });
      await using lock = await client.lock('alive');
      for await (const { value } of client.health.watch('crashed')) if (value.length === 0) break;
      expect(await client.health.service('alive', { passing: true })).toHaveLength(1);
      expect(lock.signal.aborted).toBe(false);
    }),
  );
});
