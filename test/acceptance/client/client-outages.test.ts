/** The client while registries stop, tokens change and connections need certificates. */

import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { createClient, optionsFromEnv, RegistryUnavailableError } from 'proconsul/client';
import { startServer } from 'proconsul/testing';
import { afterAll, expect, onTestFinished, test, vi } from 'vitest';
import { freePorts } from '../../../launch/programs.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { createToken } from '../../e2e/security.ts';
import { TOKENS } from '../../secured-config.ts';
import { createPki } from '../private-pki.ts';

const SECURED = { gateway: true, acl: { token: TOKENS.management } };
const folder = temporaryFolder();
afterAll(() => folder.remove());

test('after an outage the leader releases its old session, instead of waiting for it to expire', async () => {
  await using server = await startServer({ ...SECURED, persistent: true });
  const client = createClient({ address: server.address, token: server.token, onError: vi.fn() });
  const terms = client.elect('leader', { ttlMs: 10_000, lockDelayMs: 60_000 });
  const { value: first } = await terms.next();
  await server.stop();
  await eventually(() => first.signal.aborted);
  const next = terms.next();
  await server.start();
  const { value: second } = await next;
  expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
  // Unlike an expiry, a request has a token.
  const destroyed = { Action: 'deleted', Session: first.session, Accessor: expect.stringContaining('-') };
  await eventuallyHolds(async () =>
    expect((await client.read('/v1/history', { kind: 'session' })).value).toContainEqual(
      expect.objectContaining(destroyed),
    ),
  );
  await terms.return();
});

test('configuration and registrations return after the server has lost its data', async () => {
  await using server = await startServer({ kv: { 'app/a': 'seed' } });
  const onError = vi.fn();
  const client = createClient({ address: server.address, backoff: { maxMs: 100 }, onError });
  await using registration = await client.register({ Name: 'api' }, { ttlMs: 1500 });
  await client.kv.put('app/a', 'lost');
  await using config = await client.config('app/');
  await server.stop();
  await eventually(() => config.error instanceof RegistryUnavailableError && onError.mock.calls.length > 0);
  expect(config.value).toEqual({ a: 'lost' });
  await server.start();
  await eventuallyHolds(async () => {
    expect([config.value, config.error]).toEqual([{ a: 'seed' }, undefined]);
    expect(await client.service('api').instances()).toMatchObject([{ id: registration.id }]);
  });
});

test('configuration follows a snapshot restore', async () => {
  await using server = await startServer({ gateway: true, kv: { 'app/a': 'saved' } });
  const snapshot = `${server.agentAddress}/v1/snapshot`;
  const body = await (await fetch(snapshot)).arrayBuffer();
  await server.client.kv.put('app/a', 'later');
  await using config = await server.client.config('app/');
  expect((await fetch(snapshot, { method: 'PUT', body })).status).toBe(200);
  await eventually(() => config.value.a === 'saved');
});

test('a client fails over from a closed port and from a silent address', async () => {
  await using server = await startServer();
  const silent = createServer().listen(0, '127.0.0.1');
  await once(silent, 'listening');
  onTestFinished(() => silent.close().closeAllConnections());
  const closed = `127.0.0.1:${(await freePorts(1))(0).http}`;
  expect(await createClient({ address: [closed, server.address] }).kv.put('a', '1')).toBe(true);
  const address = [`127.0.0.1:${silent.address().port}`, server.address];
  const client = createClient({ address, onError: vi.fn() });
  for await (const term of client.elect('leader', { ttlMs: 10_000 })) {
    expect(await client.kv.get('leader')).toMatchObject({ Session: term.session });
    break;
  }
});

test('a revoked token is reported, the last state stays in use, and a new token file is picked up', async () => {
  const services = [{ Name: 'db', Address: '127.0.0.1', Port: 1 }];
  await using server = await startServer({ ...SECURED, services, kv: { 'app/a': '1' } });
  const rules = `key_prefix "app/" { policy = "read" } key_prefix "none/" { policy = "read" }
    service_prefix "" { policy = "write" } node_prefix "" { policy = "read" }`;
  const [old, replacement] = [
    await createToken(server.address, rules),
    await createToken(server.address, rules),
  ];
  const file = join(folder.path, 'token');
  writeFileSync(file, `${old.secret}\n`);
  const env = {
    CONSUL_HTTP_ADDR: server.address,
    CONSUL_HTTP_TOKEN: 'ignored',
    CONSUL_HTTP_TOKEN_FILE: file,
  };
  const errors = [];
  const client = createClient({ ...optionsFromEnv(env), onError: (error) => errors.push(error.message) });
  await expect(client.config(['app/', 'denied/'])).rejects.toMatchObject({ status: 403 });
  await using config = await client.config(['app/', 'none/']);
  await using _registration = await client.register({ Name: 'api', Address: '127.0.0.1' }, { ttlMs: 1500 });
  await using db = client.service('db');
  await db.instances();

  await old.delete();
  await server.client.kv.put('app/a', '2');
  await server.client.agent.services.register({ ...services[0], Port: 2 });
  for (const path of ['/v1/kv/', '/v1/agent/check/', '/v1/health/service/db'])
    await eventually(async () => (await db.instances()) && errors.some((each) => each.includes(path)));
  expect([config.value, await db.instances()]).toMatchObject([{ a: '1' }, [{ port: 1 }]]);

  writeFileSync(file, replacement.secret);
  await eventuallyHolds(async () =>
    expect([config.value, await db.instances()]).toMatchObject([{ a: '2' }, [{ port: 2 }]]),
  );
});

test('optionsFromEnv connects with mutual TLS and over a Unix socket', async () => {
  const files = createPki(folder.path)('agent');
  const { http: port } = (await freePorts(1))(0);
  const socket = `unix://${join(folder.path, 'http.sock')}`;
  const config = join(folder.path, 'tls.json');
  writeFileSync(
    config,
    JSON.stringify({
      ports: { https: port },
      addresses: { http: `127.0.0.1 ${socket}` },
      tls: { https: { ...files, verify_incoming: true } },
    }),
  );
  await using _server = await startServer({ args: [`-config-file=${config}`] });
  const env = {
    CONSUL_HTTP_ADDR: `https://127.0.0.1:${port}`,
    CONSUL_CACERT: files.ca_file,
    CONSUL_CLIENT_CERT: files.cert_file,
    CONSUL_CLIENT_KEY: files.key_file,
    CONSUL_TLS_SERVER_NAME: 'server.dc1.consul',
  };
  const read = (changes) => createClient(optionsFromEnv({ ...env, ...changes })).kv.text('app/a');
  const client = createClient(optionsFromEnv(env));
  await using live = await client.config('app/');
  await client.kv.put('app/a', 'é');
  await eventually(() => live.value.a === 'é');
  expect(await read({ CONSUL_CACERT: '', CONSUL_CAPATH: folder.path })).toBe('é');
  expect(await read({ CONSUL_HTTP_ADDR: socket })).toBe('é');
  expect(await read({ CONSUL_CACERT: '', CONSUL_HTTP_SSL_VERIFY: 'false' })).toBe('é');
  for (const changes of [
    { CONSUL_CACERT: '' },
    { CONSUL_TLS_SERVER_NAME: 'other' },
    { CONSUL_CLIENT_CERT: '', CONSUL_CLIENT_KEY: '' },
  ])
    await expect(read(changes)).rejects.toThrow(RegistryUnavailableError);
});
