import { once } from 'node:events';
import { createServer, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { createLogger } from '../../shared/log.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { isPosix } from '../../shared/testing/platform.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { PluginCredentials } from '../agent/cloud-join/kubeconfig-plugin.ts';
import { Collection, probe } from './kubernetes-api.ts';

type Reply = (response: ServerResponse, nowMs: number) => void;

const RESOURCE = { path: '/api/v1/nodes', parse: () => 0 };
const page =
  (next = ''): Reply =>
  (response) =>
    response.end(JSON.stringify({ kind: 'NodeList', metadata: { resourceVersion: '7', continue: next } }));
const refuse =
  (status: number, retryAfter?: (nowMs: number) => string): Reply =>
  (response, nowMs) =>
    response.writeHead(status, retryAfter && { 'Retry-After': retryAfter(nowMs) }).end('{}');
const events =
  (...list: object[]): Reply =>
  (response) =>
    response.end(list.map((event) => `${JSON.stringify(event)}\n`).join(''));

/** Serves the replies in order, and leaves later requests open. */
async function start(...replies: Reply[]) {
  const env = simulatedEnv(1);
  const requests: string[] = [];
  const server = createServer(({ url = '' }, response) => {
    const query = new URL(url, 'http://api').searchParams;
    requests.push(
      query.has('watch') ? `watch ${query.get('resourceVersion')}` : `list ${query.get('continue') ?? ''}`,
    );
    replies.shift()?.(response, env.clock.nowMs());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const stopped = new AbortController();
  onTestFinished(() => {
    stopped.abort();
    server.close();
  });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  /** When each request was sent, because the credentials are read for each. */
  const sentAtMs: number[] = [];
  const cluster = () => {
    sentAtMs.push(env.clock.monotonicMs());
    return { url, request: {} };
  };
  const credentials = new PluginCredentials(env.clock);
  const api = { cluster, credentials, env, log: createLogger('test', [], () => 0), notBeforeMs: new Map() };
  /** Advances the clock until the next request is sent. @returns the seconds that this took */
  const nextDelayS = async () => {
    const [count, startMs] = [sentAtMs.length, env.clock.monotonicMs()];
    while (sentAtMs.length === count && env.clock.monotonicMs() - startMs < 600_000) {
      env.clock.advance(1000);
      await new Promise(setImmediate);
    }
    return ((sentAtMs[count] ?? Number.NaN) - startMs) / 1000;
  };
  return { api, requests, nextDelayS, signal: stopped.signal };
}

const in30s = () => '30';
const BOOKMARK = { type: 'BOOKMARK', object: { metadata: { resourceVersion: '9' } } };
const THROTTLED = { type: 'ERROR', object: { code: 429, details: { retryAfterSeconds: 30 } } };

test.for([
  ['a throttled watch', [page(), refuse(429, in30s)], 30, 'watch 7'],
  ['a date', [page(), refuse(429, (nowMs) => new Date(nowMs + 30_000).toUTCString())], 30, 'watch 7'],
  ['an error event', [page(), events(BOOKMARK, THROTTLED)], 30, 'watch 9'],
  ['a throttled page', [page('second'), refuse(429, in30s)], 30, 'list second'],
  ['an excessive delay', [page(), refuse(429, () => '86400')], 300, 'watch 7'],
  ['no delay', [page(), refuse(429)], 1, 'watch 7'],
  ['an unavailable server', [page(), refuse(503, in30s)], 30, 'list '],
] as const)('the request after %s', async ([, replies, delayS, next]) => {
  const { api, requests, nextDelayS, signal } = await start(...replies);
  const collection = new Collection(api, RESOURCE);
  void collection.follow(
    signal,
    () => {},
    () => {},
  );
  await eventually(() => collection.failure);
  expect(await nextDelayS()).toBe(delayS);
  expect(await eventually(() => requests[2])).toBe(next);
});

test('throttling is no outage that ends a term', async () => {
  const { api, nextDelayS, signal } = await start(page(), refuse(429, in30s), refuse(429, in30s));
  const outagesMs: number[] = [];
  void new Collection(api, RESOURCE).follow(
    signal,
    () => {},
    (outageMs) => outagesMs.push(outageMs),
  );
  await eventually(() => outagesMs.length === 1);
  await nextDelayS();
  await expect.poll(() => outagesMs).toEqual([0, 0]);
});

test.runIf(isPosix)("a 401 replaces a plugin's credential", async () => {
  const tokens: unknown[] = [];
  const replies = [page(), refuse(403), refuse(401), page()].map(
    (reply): Reply =>
      (response, nowMs) => {
        tokens.push(response.req.headers.authorization);
        reply(response, nowMs);
      },
  );
  const { api, signal } = await start(...replies);
  const script = `echo '{"kind": "ExecCredential", "apiVersion": "v1", "status": {"token": "'$$'"}}'`;
  const plugin = { apiVersion: 'v1', command: '/bin/sh', args: ['-c', script], env: {}, installHint: '' };
  const cluster = () => ({ ...api.cluster(), plugin });
  for (const _ of replies) await probe({ ...api, cluster }, RESOURCE, signal).catch(String);
  expect(tokens.map((token) => tokens.indexOf(token))).toEqual([0, 0, 0, 3]);
});

test("a standby's probe waits too", async () => {
  const { api, nextDelayS, signal } = await start(refuse(429, in30s), page());
  await expect(probe(api, RESOURCE, signal)).rejects.toThrow('429');
  const probing = probe(api, RESOURCE, signal);
  expect(await nextDelayS()).toBe(30);
  await probing;
});
