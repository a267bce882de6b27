/** The Workers build in workerd, Cloudflare's own runtime, in front of real agents. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { request } from '../../../shared/testing/request.ts';
import { cli, startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../agent-process.ts';
import { type RunningWorker, startWorker } from '../workerd.ts';

const folder = temporaryFolder();
let agent: TestAgent;
let worker: RunningWorker;
let url: string;

beforeAll(async () => {
  agent = await startAgent(folder.path, 'behind-workers', ['-server', '-bootstrap']);
  await waitForLeader(agent);
  // With this maximum upstream wait, a short blocking query spans several upstream requests.
  worker = await startWorker(folder.path, { GATEWAY_NODES: agent.url, GATEWAY_MAX_UPSTREAM_WAIT: '300ms' });
  ({ url } = worker);
});

afterAll(async () => {
  await worker?.[Symbol.asyncDispose]();
  await agent?.process.stop('SIGKILL');
  folder.remove();
});

test('serves a registration, a catalog query and a DoH lookup', async () => {
  const body = JSON.stringify({ Name: 'web', Port: 80, Address: '10.1.2.3' });
  expect((await fetch(`${url}/v1/agent/service/register`, { method: 'PUT', body })).status).toBe(200);
  const response = await fetch(`${url}/v1/catalog/service/web`);
  expect(response.headers.get('x-consul-index')).toMatch(/^\d+$/);
  expect(await response.json()).toMatchObject([
    { Node: 'behind-workers', ServiceName: 'web', ServicePort: 80 },
  ]);
  const resolved = await fetch(`${url}/resolve?name=web.service.consul&type=A`);
  expect(await resolved.json()).toMatchObject({ Status: 0, Answer: [{ type: 1, data: '10.1.2.3' }] });
});

test('the history names the client that removed an instance', async () => {
  const put = (path: string, body?: object) =>
    fetch(`${url}/v1/agent/service/${path}`, {
      method: 'PUT',
      // Cloudflare sets this header.
      headers: { 'CF-Connecting-IP': '192.0.2.200' },
      body: JSON.stringify(body),
    });
  await put('register', { Name: 'brief', Address: '10.1.2.4' });
  await put('deregister/brief');
  const caller = { Caller: '192.0.2.200', Via: '127.0.0.1' };
  expect(await (await fetch(`${url}/v1/history/search?q=10.1.2.4`)).json()).toMatchObject({
    Entries: [
      { Action: 'deleted', ...caller },
      { Action: 'created', ...caller },
    ],
  });
});

test('a blocking query spanning several upstream requests returns on a change and on timeout', async () => {
  const put = (body: string) => request(`${url}/v1/kv/watched`, { body });
  await put('one');
  const index = (await fetch(`${url}/v1/kv/watched`)).headers.get('x-consul-index') ?? '';
  const waiting = fetch(`${url}/v1/kv/watched?raw&index=${index}&wait=30s`).then((response) =>
    response.text(),
  );
  const untouched = await fetch(`${url}/v1/kv/watched?raw&index=${index}&wait=700ms`);
  expect(await untouched.text()).toBe('one');
  await put('two');
  expect(await waiting).toBe('two');
});

test('serves watch streams and Prometheus targets without shared state', async () => {
  const controller = new AbortController();
  const stream = await fetch(`${url}/v1/watch?kv=streamed/`, { signal: controller.signal });
  const reader = (stream.body ?? new ReadableStream<Uint8Array>()).getReader();
  const decoder = new TextDecoder();
  const until = async (part: string) => {
    for (let text = ''; !text.includes(part);) {
      const { done, value } = await reader.read();
      if (done) throw new Error(`ended before ${part}: ${text}`);
      text += decoder.decode(value, { stream: true });
    }
  };
  await until('event: snapshot');
  await fetch(`${url}/v1/kv/streamed/a`, { method: 'PUT', body: 'x' });
  await until('event: put');
  controller.abort();
  const targets = await fetch(`${url}/v1/prometheus/sd?service=web`);
  expect(await targets.json()).toMatchObject([
    { targets: ['10.1.2.3:80'], labels: { __meta_consul_service: 'web' } },
  ]);
});

test('doctor reports a Worker that reaches no agent, when run through it', async () => {
  await agent.process.stop('SIGKILL');
  expect(await cli({ url }, 'doctor')).toMatchObject({
    code: 1,
    stdout: expect.stringMatching(/^no-servers: /),
  });
});
