import { describe, expect, test } from 'vitest';
import { textHash } from '../../shared/collections/text-hash.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { kindOf as kind } from '../http/request-kind.ts';
import { internalRead, withWait } from './request.ts';

test.each([
  ['GET', '/v1/kv/a', 'leader'],
  ['GET', '/v1/kv/a?consistent', 'leader'],
  ['GET', '/v1/kv/a?stale', 'any'],
  ['GET', '/v1/kv/a?max_stale=5s', 'any'],
  ['GET', '/v1/kv/a?stale&index=0', 'any'],
  ['GET', '/v1/kv/a?stale&index=7', 'server'],
  ['GET', '/v1/kv/a?max_stale=5s&index=7', 'server'],
  ['GET', '/v1/kv/a?max_stale=zz', 'leader'],
  ['GET', '/v1/health/service/web?cached', 'stable'],
  ['GET', '/v1/status/leader', 'any'],
  ['GET', '/v1/agent/self', 'stable'],
  ['GET', '/v1/event/list', 'stable'],
  ['GET', '/ui/index.html', 'stable'],
  ['PUT', '/v1/kv/a', 'leader'],
  ['PUT', '/v1/session/create', 'client'],
  ['PUT', '/v1/kv//a', 'any'],
  ['GET', '/v1/kv/%zz', 'any'],
])('%s %s prefers %s', (method, target, prefer) => {
  expect(kind(method, target).prefer.kind).toBe(prefer);
});

test('a cached read prefers the same agent for every token', () => {
  const dispatch = (token: string) => kind('GET', `/v1/health/service/web?cached&token=${token}`).prefer;
  expect(dispatch('a')).toEqual(dispatch('b'));
});

test('only caller-independent reads are shareable', () => {
  expect(kind('GET', '/v1/health/service/web').isShareable).toBe(true);
  expect(kind('GET', '/v1/query/q/execute').isShareable).toBe(false);
  expect(kind('GET', '/v1/agent/self').isShareable).toBe(false);
  expect(kind('GET', '/v1/snapshot').isShareable).toBe(false);
  expect(kind('HEAD', '/v1/kv/a').isShareable).toBe(false);
  expect(kind('PUT', '/v1/kv/a').isShareable).toBe(false);
});

test('only the responses of known operations without secrets are storable', () => {
  expect(kind('GET', '/v1/kv/acl/a?stale').isStorable).toBe(true);
  for (const path of ['acl/tokens', '%61cl/tokens', 'internal/proconsul/definitions', 'unknown'])
    expect(kind('GET', `/v1/${path}?stale`).isStorable).toBe(false);
});

test('streaming endpoints are streamed and all others buffered', () => {
  expect(kind('GET', '/v1/agent/monitor?loglevel=debug').delivery).toBe('stream');
  expect(kind('GET', '/v1/snapshot').delivery).toBe('stream');
  expect(kind('PUT', '/v1/snapshot/exact').delivery).toBe('stream');
  expect(kind('GET', '/v1/kv/a').delivery).toBe('whole');
});

test('parses the allowed staleness', () => {
  expect(kind('GET', '/v1/kv/a').maxStaleMs).toBeUndefined();
  expect(kind('GET', '/v1/kv/a?stale').maxStaleMs).toBe(Number.POSITIVE_INFINITY);
  expect(kind('GET', '/v1/kv/a?stale&max_stale=2s').maxStaleMs).toBe(2000);
});

test.each([
  ['GET', '/v1/kv/a', 'always'],
  ['PUT', '/v1/kv/a', 'once'],
  ['DELETE', '/v1/kv/a', 'once'],
  ['PUT', '/v1/catalog/register', 'once'],
  ['PUT', '/v1/catalog/deregister', 'once'],
  ['PUT', '/v1/session/create', 'once'],
  ['PUT', '/v1/session/create?dc=dc2', 'once'],
  ['PUT', '/v1/session/renew/x', 'always'],
  ['PUT', '/v1/session/destroy/x', 'always'],
  ['PUT', '/v1/agent/check/pass/x', 'always'],
  ['PUT', '/v1/agent/service/register', 'if-not-applied'],
  ['DELETE', '/v1/acl/token/x', 'once'],
  ['PUT', '/v1/acl/token', 'once'],
  ['PUT', '/v1/acl/bootstrap', 'if-not-applied'],
  ['PUT', '/v1/unknown', 'if-not-applied'],
  ['POST', '/v1/internal/acl/authorize', 'always'],
  ['POST', '/v1/query', 'once'],
])('%s %s is replayed %s', (method, path, replay) => {
  expect(kind(method, path).replay).toBe(replay);
});

describe('a blocking query', () => {
  const waitOf = (query: string, path = '/v1/kv/a') => kind('GET', `${path}?${query}`).blocking?.waitMs;

  test('has the defaults and limits of an agent', () => {
    expect(waitOf('index=5')).toBe(300_000);
    expect(waitOf('index=5&wait=10s')).toBe(10_000);
    expect(waitOf('index=5&wait=0s')).toBe(300_000);
    expect(waitOf('index=5&wait=-3s')).toBe(300_000);
    expect(waitOf('index=5&wait=1h')).toBe(600_000);
    expect(waitOf('index=5', '/v1/event/list')).toBe(600_000);
    expect(waitOf('hash=abc&wait=1s', '/v1/agent/service/web')).toBe(1000);
  });

  test('is left to the agent if it is non-blocking or malformed', () => {
    for (const query of ['', 'index=0', 'index=', 'index=x', 'index=-1', 'index=5&wait=5', 'index=5&wait=zz'])
      expect(waitOf(query)).toBeUndefined();
    expect(waitOf('index=5', '/v1/agent/service/web')).toBeUndefined();
  });

  test('is rewritten with a new wait and no other change', () => {
    const targetFor = (target: string, waitMs: number) => withWait(internalRead(target, []), waitMs).target;
    expect(targetFor('/v1/kv/a%2Fb?index=5&wait=5m&x=%20', 1234.4)).toBe(
      '/v1/kv/a%2Fb?index=5&x=%20&wait=1234ms',
    );
    expect(targetFor('/v1/kv/a?index=5', 0)).toBe('/v1/kv/a?index=5&wait=1ms');
    expect(targetFor('/v1/kv/a?index=5&wait=5m', 300_000.2)).toBe('/v1/kv/a?index=5&wait=5m');
  });
});

test('a request without a query is classified like one with an unknown parameter', () => {
  for (const { method, route } of Object.values(OPERATIONS))
    for (const name of ['', 'a', 'a/b', 'a/execute', 'execute', '..']) {
      const path = route.replaceAll('*', name);
      expect(kind(method, path), `${method} ${path}`).toEqual(kind(method, `${path}?unknown`));
    }
});

test('reads whose URLs have the same hash are classified separately', () => {
  const target = (name: string) => `/v1/health/service/${name}?passing`;
  expect(textHash(target('u4p'))).toBe(textHash(target('1mii')));
  for (const name of ['u4p', '1mii', 'u4p']) expect(kind('GET', target(name)).subject?.name).toBe(name);
});
