import { expect, onTestFinished, test, vi } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { isBuffered, NO_BODY } from '../http/message.ts';
import { createFetchTransport } from './fetch-transport.ts';
import type { UpstreamRequest } from './transport.ts';

const request = (changes: Partial<UpstreamRequest> = {}): UpstreamRequest => ({
  method: 'GET',
  target: '/v1/kv/a%2Fb?x',
  headers: ['X-Consul-Token', 't'],
  body: NO_BODY,
  delivery: 'whole',
  isBlockingQuery: false,
  timeoutMs: 0,
  ...changes,
});

function open(response: (url: string, init: RequestInit) => Promise<Response>, responseLimitBytes = 100) {
  const { clock } = simulatedEnv(1);
  const transport = createFetchTransport({
    responseLimitBytes,
    clock,
    fetch: (input, init) => response(String(input), init ?? {}),
  });
  return { clock, transport };
}

test('sends the target unchanged and buffers the response', async () => {
  const seen: unknown[] = [];
  const { transport } = open(async (url, init) => {
    seen.push(url, new Headers(init.headers).get('x-consul-token'), init.redirect);
    return new Response('hello', { status: 404 });
  });
  const response = await transport.send('http://a', request());
  expect(seen).toEqual(['http://a/v1/kv/a%2Fb?x', 't', 'manual']);
  expect([response.status, isBuffered(response) && new TextDecoder().decode(response.body)]).toEqual([
    404,
    'hello',
  ]);
});

test('streams a large response without loss', async () => {
  const { transport } = open(async () => new Response('x'.repeat(1000)));
  const response = await transport.send('http://a', request());
  expect(isBuffered(response)).toBe(false);
  expect((await new Response(response.body as BodyInit).text()).length).toBe(1000);
});

test('bodies are sent whole or as a stream', async () => {
  const bodies: string[] = [];
  const { transport } = open(async (_url, init) => {
    bodies.push(await new Response(init.body ?? null).text());
    return new Response();
  });
  const bytes = new TextEncoder().encode('abc');
  async function* chunks() {
    yield bytes;
    yield bytes;
  }
  await transport.send(
    'http://a',
    request({ method: 'PUT', body: { kind: 'bytes', bytes, isChunked: false } }),
  );
  await transport.send(
    'http://a',
    request({ method: 'PUT', body: { kind: 'stream', chunks: chunks(), length: 6 } }),
  );
  expect(bodies).toEqual(['abc', 'abcabc']);
});

test('errors distinguish unsent from possibly sent requests', async () => {
  const failing = (error: Error) => open(() => Promise.reject(error)).transport.send('http://a', request());
  const refused = new TypeError('fetch failed', {
    cause: Object.assign(new Error('x'), { code: 'ECONNREFUSED' }),
  });
  await expect(failing(refused)).rejects.toMatchObject({ kind: 'not-sent' });
  await expect(failing(new Error('Network connection lost.'))).rejects.toMatchObject({ kind: 'broken' });
});

test('times out when no response arrives', async () => {
  const { clock, transport } = open(
    (_url, init) =>
      new Promise((_, reject) => init.signal?.addEventListener('abort', () => reject(init.signal?.reason))),
  );
  const sent = transport.send('http://a', request({ timeoutMs: 500 }));
  sent.catch(() => undefined);
  await clock.advanceAsync(500);
  await expect(sent).rejects.toMatchObject({ kind: 'timeout' });
});

test("bypasses the platform's cache, unless the runtime rejects that option", async () => {
  const cacheOption = async () => {
    const { transport } = open(
      async (_, init) => new Response(null, { headers: { cache: `${init.cache}` } }),
    );
    return (await transport.send('http://a', request())).headers[1];
  };
  expect(await cacheOption()).toBe('no-store');
  onTestFinished(() => void vi.unstubAllGlobals());
  vi.stubGlobal('Request', function rejecting() {
    throw new Error("The 'cache' field on 'RequestInitializerDict' is not implemented.");
  });
  expect(await cacheOption()).toBe('undefined');
});
