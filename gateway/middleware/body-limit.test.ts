import { Hono } from 'hono';
import { expect, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { exchangeOf } from '../http/context.ts';
import type { RequestBody } from '../http/message.ts';
import { parseSettings } from '../settings.ts';
import { bodyLimit } from './body-limit.ts';
import { errorHandler } from './error-handler.ts';

function open() {
  const settings = parseSettings({ GATEWAY_NODES: 'a:1', GATEWAY_UPLOAD_BUDGET: '4000000' });
  const bodies: RequestBody[] = [];
  const app = new Hono().onError(errorHandler(silentLogger));
  app.put(
    '/',
    bodyLimit({ settings, isLongRunning: true, clock: simulatedEnv(1).clock, logger: silentLogger })(
      async (c) => {
        const { body } = exchangeOf(c);
        bodies.push(body);
        return c.body(null, body.kind === 'stream' ? 413 : 200);
      },
    ),
  );
  const put = async (body: BodyInit) =>
    app.request('/', { method: 'PUT', body, duplex: 'half' } as RequestInit);
  const begin = async (bytes: number) => {
    const { readable, writable } = new TransformStream();
    const upload = { response: put(readable), writer: writable.getWriter() };
    await upload.writer.write(new Uint8Array(bytes));
    return upload;
  };
  return { put, begin, bodies };
}

test('unfinished uploads share a budget that leaves room for small bodies', async () => {
  const { put, begin } = open();
  const [aborted, finished] = await Promise.all([begin(1e6), begin(1e6), begin(1e6)]);
  const refused = await put(new Uint8Array(1e6));
  expect([refused.status, refused.headers.get('retry-after')]).toEqual([503, '1']);
  expect((await put('small')).status).toBe(200);

  await Promise.all([aborted.writer.abort(), finished.writer.close()]);
  expect([(await aborted.response).status, (await finished.response).status]).toEqual([400, 200]);
  await begin(1e6);
  expect((await put(new Uint8Array(1e6))).status).toBe(200);
});

test('the rest of a refused body is read, and never forwarded as if complete', async () => {
  const { begin, bodies } = open();
  const { response, writer } = await begin(2e6);
  await writer.write(new Uint8Array(1e6));
  await writer.close();
  expect([(await response).status, (await response).headers.get('connection')]).toEqual([413, 'close']);
  const [body] = bodies;
  await expect(Array.fromAsync(body?.kind === 'stream' ? body.chunks : [])).rejects.toThrow('discarded');
});
