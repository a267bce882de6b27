import { describe, expect, test } from 'vitest';
import { requestHeaders, responseHeaders } from './headers.ts';
import { queryValue, splitTarget, withoutQuery, withQuery } from './target.ts';

describe('targets', () => {
  test('decodes paths for routing, unless the agent would redirect or reject them', () => {
    expect(splitTarget('/v1/kv/a%2Fb%20c?x')).toEqual({ path: '/v1/kv/a/b c', query: 'x' });
    expect(splitTarget('/v1/kv/..a/b.').path).toBe('/v1/kv/..a/b.');
    for (const target of ['/v1/kv//a', '/v1/kv/a%2F%2Fb', '/v1/./a', '/v1/a/..', '/v1/%2e%2e/a', '/v1/%zz'])
      expect(splitTarget(target).path).toBeUndefined();
  });

  test('query values', () => {
    expect(queryValue('a=1&stale&b=x%20y+z', 'b')).toBe('x y z');
    expect(queryValue('a=1&stale', 'stale')).toBe('');
    expect(queryValue('a=1', 'stale')).toBeUndefined();
    expect(queryValue('%69ndex=5', 'index')).toBe('5');
    expect(queryValue('index=%zz', 'index')).toBe('');
  });

  test('a value is replaced without touching the rest', () => {
    expect(withQuery('/p?a=%2F&wait=1s&b&wait=2s', 'wait', '3ms')).toBe('/p?a=%2F&b&wait=3ms');
    expect(withQuery('/p', 'wait', '3ms')).toBe('/p?wait=3ms');
  });

  test.each([
    ['/v1/kv/a', '/v1/kv/a'],
    ['/v1/kv/a?index=1', '/v1/kv/a'],
    ['/v1/kv/a?x&index=1&y=2&index', '/v1/kv/a?x&y=2'],
    ['/v1/kv/a?%69ndex=1&x=%20', '/v1/kv/a?x=%20'],
    ['/v1/kv/a?indexes=1', '/v1/kv/a?indexes=1'],
  ])('%s without its index', (target, without) => {
    expect(withoutQuery(target, 'index')).toBe(without);
  });
});

describe('headers', () => {
  test('strips hop-by-hop headers, including those listed in Connection', () => {
    const sent = requestHeaders(
      [
        'Host',
        'x',
        'Connection',
        'X-Mine, keep-alive',
        'X-Mine',
        '1',
        'TE',
        'trailers',
        'X-Consul-Token',
        't',
        'Expect',
        '100-continue',
      ],
      '192.0.2.9',
    );
    expect(sent).toEqual(['X-Consul-Token', 't', 'X-Forwarded-For', '192.0.2.9']);
    expect(
      responseHeaders(['Transfer-Encoding', 'chunked', 'Keep-Alive', 'x', 'X-Consul-Index', '5']),
    ).toEqual(['X-Consul-Index', '5', 'Cache-Control', 'no-store']);
  });

  test('appends the client to X-Forwarded-For', () => {
    expect(requestHeaders(['X-Forwarded-For', 'a, b'], 'c')).toEqual(['X-Forwarded-For', 'a, b, c']);
    expect(requestHeaders([], '')).toEqual([]);
  });
});
