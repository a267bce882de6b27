import { describe, expect, test } from 'vitest';
import { NOT_FOUND } from './reply.ts';
import { type RouteMatch, Router } from './router.ts';

const nothing = () => NOT_FOUND;

function pathOf(match: RouteMatch): string | undefined {
  return typeof match === 'object' ? match.path : match;
}

describe('Router', () => {
  const router = new Router(
    {
      one: { method: 'GET', path: '/v1/agent/service/{id}' },
      register: { method: 'PUT', path: '/v1/agent/service/register' },
      deregister: { method: 'PUT', path: '/v1/agent/service/deregister/{id}' },
      list: { method: 'GET', path: '/v1/query' },
      create: { method: 'POST', path: '/v1/query' },
      get: { method: 'GET', path: '/v1/query/{id}' },
      execute: { method: 'GET', path: '/v1/query/{id}/execute' },
      kv: { method: 'GET', path: '/v1/kv/{key}' },
    },
    {
      one: nothing,
      register: nothing,
      deregister: nothing,
      list: nothing,
      create: nothing,
      get: nothing,
      execute: nothing,
      kv: nothing,
    },
  );

  test.each([
    ['/v1/agent/service/register', '/v1/agent/service/register'],
    ['/v1/agent/service/registers', '/v1/agent/service/'],
    ['/v1/agent/service/deregister/a/b', '/v1/agent/service/deregister/'],
    ['/v1/agent/service/deregister', 'add-slash'],
    ['/v1/kv', 'add-slash'],
    ['/v1/kv/', '/v1/kv/'],
    [`/v1/kv/${'deep/'.repeat(50)}`, '/v1/kv/'],
    ['/v1/query', '/v1/query'],
    ['/v1/query/x', '/v1/query/'],
    ['/v1/query/x/', '/v1/query/'],
    ['/v1/agent', undefined],
    ['/v1/agent/service/register/', '/v1/agent/service/'],
    ['/V1/kv/a', undefined],
    ['/', undefined],
  ])('%s', (path, expected) => {
    expect(pathOf(router.match(path))).toBe(expected);
  });

  test('Allow lists OPTIONS first, then the methods as registered', () => {
    expect(router.match('/v1/query')).toMatchObject({ allow: 'OPTIONS,GET,POST' });
  });

  test('rejects two handlers for the same route and method', () => {
    const operations = {
      a: { method: 'GET', path: '/a/{b}' },
      b: { method: 'GET', path: '/a/{b}/c' },
    } as const;
    expect(() => new Router(operations, { a: nothing, b: () => nothing() })).toThrow(
      'GET /a/ has two handlers',
    );
  });
});
