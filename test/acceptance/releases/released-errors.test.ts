/** Errors keep their class and name: the same failures are provoked in a released build and in this one. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { freePorts } from '../../../shared/testing/ports.ts';
import { RELEASES, releaseBuild } from '../../releases.ts';

const ROOT = join(import.meta.dirname, '../../..');
const [closedPort] = await freePorts(1);
const BODIES = {
  '/v1/health/service/empty': [],
  '/v1/health/service/dead': [
    {
      Node: { Node: 'n', Address: '127.0.0.1' },
      Service: { ID: 'dead', Service: 'dead', Address: '127.0.0.1', Port: closedPort },
      Checks: [],
    },
  ],
  '/v1/kv/app/': [{ Key: 'app/port', Value: btoa('many') }],
};
const registry = createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://registry');
  if (pathname === '/v1/kv/slow' || searchParams.has('index')) return;
  const body = BODIES[pathname];
  if (body === undefined) response.writeHead(403).end('Permission denied');
  else response.writeHead(200, { 'X-Consul-Index': '1' }).end(JSON.stringify(body));
}).listen(0, '127.0.0.1');
await once(registry, 'listening');
afterAll(() => registry.close().closeAllConnections());

const address = `http://127.0.0.1:${registry.address().port}`;
const REFUSING_SCHEMA = {
  '~standard': { version: 1, vendor: 'test', validate: () => ({ issues: [{ message: 'no' }] }) },
};

async function callService(client, name) {
  const service = client.service(name);
  try {
    await service.fetch('/');
  } finally {
    await service.close();
  }
}

const FAILURES = {
  'an invalid address': ({ createClient }) => createClient({ address: 'ftp://host' }),
  'a refused connection': ({ createClient }) =>
    createClient({ address: `127.0.0.1:${closedPort}` }).kv.get('k'),
  'a timeout': ({ createClient }) => createClient({ address, timeoutMs: 20 }).kv.get('slow'),
  'an abort': ({ createClient }) => createClient({ address }).kv.get('slow', { signal: AbortSignal.abort() }),
  'a denial': ({ createClient }) => createClient({ address }).kv.get('secret'),
  'an object as a value': ({ createClient }) => createClient({ address }).kv.put('k', {}),
  'a service without instances': ({ createClient }) => callService(createClient({ address }), 'empty'),
  'an unreachable instance': ({ createClient }) => callService(createClient({ address }), 'dead'),
  'an invalid configuration': ({ createClient }) =>
    createClient({ address }).config('app/', { schema: REFUSING_SCHEMA }),
};

/** Describes each failure's error by its name, its code, and the built-in and exported classes that it belongs to. */
async function errorsOf(root) {
  const library = await import(join(root, 'dist/client/index.js'));
  const exported = Object.entries(library).filter(([, value]) => value?.prototype instanceof Error);
  const classes = [...Object.entries({ Error, TypeError, RangeError, DOMException }), ...exported];
  const errors = {};
  for (const [failure, provoke] of Object.entries(FAILURES)) {
    const error = await Promise.try(provoke, library).then(
      () => expect.unreachable(failure),
      (thrown) => thrown,
    );
    const memberships = classes.filter(([, each]) => error instanceof each).map(([name]) => [name, true]);
    errors[failure] = {
      name: error.name,
      ...(error.code && { code: error.code }),
      ...Object.fromEntries(memberships),
    };
  }
  const unprovoked = exported.filter(([name]) => !Object.values(errors).some((error) => error[name]));
  expect(unprovoked.map(([name]) => name)).toEqual([]);
  return errors;
}

test.each(Object.keys(RELEASES).slice(3))('the errors of %s keep their class and name', async (version) => {
  expect(await errorsOf(ROOT)).toMatchObject(await errorsOf(releaseBuild(version).root));
});

test('the comparison finds the breaks of 0.4.0 that docs/reference/earlier-releases.md names', async () => {
  const before = await errorsOf(releaseBuild('0.3.0').root);
  const after = await errorsOf(releaseBuild('0.4.0').root);
  expect([before, after].map((errors) => errors['a timeout'].DOMException)).toEqual([true, undefined]);
  expect([before, after].map((errors) => errors['a refused connection'].name)).toEqual([
    'TypeError',
    'RegistryUnavailableError',
  ]);
});
