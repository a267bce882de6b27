/**
 * An agent whose memory for responses is full.
 *
 * @module-tag unit-isolated
 */

import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { limitMemory } from '../../shared/testing/memory.ts';
import { REPLY_DROPPED } from '../rpc/connection-pool.ts';
import { kvGet, txnApply } from '../rpc/endpoints.ts';
import { send, startTestServer } from './testing/test-server.ts';

const entry = (bytes: number) => ({ Key: 'a', Value: Buffer.alloc(bytes).toString('base64') });

/** The key `N` has N bytes. */
async function setUp() {
  const free = limitMemory().fill();
  const server = await startTestServer();
  onTestFinished(() => server.server.close(0));
  const { backend, env } = server;
  backend.stub(kvGet.name, ({ key }) => [entry(Number(key))]);
  const waits = () => backend.calls.map(({ options }) => options.waitMs);
  return { server, backend, clock: env.clock, free, waits };
}

test.each(['', '&raw'])(
  'a large watch is read again in its turn, without a second wait (%s)',
  async (form) => {
    const { server, clock, free, waits } = await setUp();
    const pending = send(server, 'GET', `/v1/kv/300000?index=5&wait=1m${form}`);
    await eventually(() => waits().length === 1);
    free();
    clock.advance(100);
    const { status, bytes } = await pending;
    expect([status, bytes.length >= 300_000, waits()]).toEqual([200, true, [60_000, 1]]);
  },
);

test("so is one whose server's reply was dropped", async () => {
  const { server, backend, clock, free, waits } = await setUp();
  backend.stub(kvGet.name, (_, { requester }) =>
    requester.mayWait ? Promise.reject(REPLY_DROPPED) : [entry(1)],
  );
  const pending = send(server, 'GET', '/v1/kv/a');
  await eventually(() => waits().length === 1);
  free();
  clock.advance(100);
  expect((await pending).status).toBe(200);
});

test("a small read and a write's large result pass a read that waits, which gets 503 in the end", async () => {
  const { server, backend, clock, waits } = await setUp();
  const pending = send(server, 'GET', '/v1/kv/300000');
  await eventually(() => waits().length === 1);
  clock.advance(299_000);
  expect((await send(server, 'GET', '/v1/kv/40000')).status).toBe(200);
  backend.stub(txnApply.name, () => ({ Results: [{ KV: entry(300_000) }], Errors: null }));
  const written = await send(server, 'PUT', '/v1/txn', { body: '[{"KV":{"Verb":"set","Key":"a"}}]' });
  expect([written.status, written.bytes.length > 300_000]).toEqual([200, true]);
  clock.advance(2000);
  expect(await pending).toMatchObject({ status: 503, text: expect.stringContaining('Too much memory') });
});
