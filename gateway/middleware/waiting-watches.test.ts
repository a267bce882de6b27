/** The memory that a waiting blocking query retains at a standalone gateway. */

import { once } from 'node:events';
import { connect } from 'node:http2';
import { queryObjects } from 'node:v8';
import { Context } from 'hono';
import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { hasMiddleware } from '../app.ts';
import { FakePool } from '../testing/fake-pool.ts';
import { startTestApp, startTestGateway } from '../testing/harness.ts';

const WATCHES = 100;

test.each([
  ['releases', {}, 0],
  ['with middleware keeps', { corsOrigins: ['https://a.example'] }, WATCHES],
])('a waiting watch %s its Hono context, and gets its response', async (_, changes, contexts) => {
  const pool = await FakePool.start(['s1']);
  const waiting = [];
  pool.override = (_, { url }, response) => url.includes('index=') && waiting.push(response) > 0;
  const gateway = await startTestGateway(pool, changes);
  const session = connect(gateway.url);
  onTestFinished(async () => {
    session.destroy();
    await gateway.stop();
    await pool.stop();
  });
  const before = queryObjects(Context);
  const responses = Array.from({ length: WATCHES }, (_, i) =>
    once(
      session.request({ ':path': `/v1/kv/${i}?index=9`, origin: changes.corsOrigins?.[0] }).resume(),
      'response',
    ),
  );
  await eventually(() => waiting.length === WATCHES, 'all watches');
  expect(queryObjects(Context) - before).toBe(contexts);
  for (const response of waiting) response.writeHead(200, { 'X-Consul-Index': '10' }).end('[]');
  for (const [headers] of await Promise.all(responses)) {
    expect(headers).toMatchObject({ ':status': 200, 'x-consul-index': '10' });
    expect(headers['access-control-allow-origin']).toBe(changes.corsOrigins?.[0]);
  }
});

test.each([
  [{}, false],
  [{ accessLog: 'json' }, true],
  [{ corsOrigins: ['https://a.example'] }, true],
  [{ telemetryEndpoint: 'http://127.0.0.1:4318' }, true],
])('the memory limit learns from the complete app whether %j adds middleware', async (changes, expected) => {
  const pool = await FakePool.start(['s1']);
  const gateway = startTestApp(pool, changes);
  onTestFinished(async () => {
    await gateway.stop();
    await pool.stop();
  });
  expect(hasMiddleware(gateway.app)).toBe(expected);
});
