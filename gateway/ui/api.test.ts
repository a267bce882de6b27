import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { queryText } from '../../shared/client/transport.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { ApiError, createApi, explain, parseJson } from './api.ts';

let server: Server;
let base: string;
const tokens: (string | string[] | undefined)[] = [];

beforeAll(async () => {
  server = createServer((request, response) => {
    tokens.push(request.headers['x-consul-token']);
    const [, kind = ''] = (request.url ?? '').split('/');
    if (kind === 'silent') return;
    if (kind === 'moved') response.setHeader('Location', '/ok');
    if (kind === 'deny') response.setHeader('X-Consul-Default-Acl-Policy', 'deny');
    if (kind === 'filtered') response.setHeader('X-Consul-Results-Filtered-By-Acls', 'true');
    response.setHeader('X-Consul-Index', '7');
    response.statusCode = { moved: 301, denied: 403, missing: 404 }[kind] ?? 200;
    response.end(kind === 'denied' ? 'Permission denied\n' : '{"a":1}');
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  base = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
});

afterAll(() => {
  server.closeAllConnections();
  server.close();
});

test('sends the current token and returns the response index', async () => {
  let token = '';
  const call = createApi(() => token, simulatedEnv(1).clock);
  expect(await call({ path: `${base}/ok` })).toEqual({
    isFound: true,
    text: '{"a":1}',
    index: 7,
    isLeaderKnown: true,
    isPartial: false,
  });
  token = 'secret';
  await call({ path: `${base}/ok` });
  expect(tokens.slice(-2)).toEqual([undefined, 'secret']);
});

test('reports whether ACLs may have filtered a response', async () => {
  const isPartial = async (token: string, kind: string) =>
    (await createApi(() => token, simulatedEnv(1).clock)({ path: `${base}/${kind}` })).isPartial;
  expect([await isPartial('', 'deny'), await isPartial('secret', 'filtered')]).toEqual([true, true]);
  expect([await isPartial('secret', 'deny'), await isPartial('', 'ok')]).toEqual([false, false]);
});

test("returns a 404, throws a 403 with the server's message and rejects redirects", async () => {
  const call = createApi(() => '', simulatedEnv(1).clock);
  expect(await call({ path: `${base}/missing` })).toMatchObject({ isFound: false, index: 7 });
  await expect(call({ path: `${base}/denied` })).rejects.toMatchObject({
    status: 403,
    message: 'Permission denied',
  });
  await expect(call({ path: `${base}/moved` })).rejects.toMatchObject({ name: 'ApiError', status: 0 });
});

test('rejects a response larger than maxBytes', async () => {
  const call = createApi(() => '', simulatedEnv(1).clock);
  expect(await call({ path: `${base}/ok`, maxBytes: 7 })).toMatchObject({ text: '{"a":1}' });
  await expect(call({ path: `${base}/ok`, maxBytes: 6 })).rejects.toMatchObject({ status: 413 });
});

test('times out if the server never responds', async () => {
  const { clock } = simulatedEnv(1);
  const result = createApi(() => '', clock)({ path: `${base}/silent` });
  clock.advance(120_000);
  await expect(result).rejects.toMatchObject({ name: 'ApiError', status: 0 });
});

test('an aborted request rejects with an abort error', async () => {
  const controller = new AbortController();
  const result = createApi(
    () => '',
    simulatedEnv(1).clock,
  )({ path: `${base}/silent`, signal: controller.signal });
  controller.abort();
  await expect(result).rejects.toMatchObject({ name: 'AbortError' });
});

test('encodes query parameters', () => {
  expect(queryText({ dc: 'd c', keys: true, cas: 0, none: undefined, of: ['a', 'b'] })).toBe(
    '?dc=d%20c&keys&cas=0&of=a&of=b',
  );
  expect(queryText({})).toBe('');
});

test('throws ApiError for a body that is not JSON', () => {
  const result = { isFound: true, text: '<html>', index: undefined, isLeaderKnown: true, isPartial: false };
  expect(() => parseJson(result)).toThrow(ApiError);
  expect(parseJson({ ...result, isFound: false })).toBeUndefined();
});

describe('error explanations', () => {
  test.each([
    [0, 'fetch failed', 'No response', false],
    [403, 'Permission denied', 'Permission denied', true],
    [403, 'ACL not found', 'Token not found', true],
    [500, 'No cluster leader', 'No cluster leader', false],
    [429, '', 'The agent is busy', false],
    [413, 'too large', 'Too large', false],
    [500, 'boom', 'The agent returned an error (500)', false],
  ])('%i %s', (status, message, title, isAboutToken) => {
    expect(explain(new ApiError(status, message))).toMatchObject({ title, isAboutToken });
  });
});

test.each([
  [400, 'disable_http_unprintable_char_filter'],
  [500, 'status 500'],
  [0, 'no reason'],
])('an error with status %i and no text has a reason', (status, reason) => {
  expect(new ApiError(status, '').message).toContain(reason);
});
