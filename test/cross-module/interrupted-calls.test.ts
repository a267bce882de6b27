/** A gateway recognizes an agent's transient errors by their text, and neither program imports the other. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { textResponse } from '../../gateway/http/message.ts';
import { mayHaveApplied, unwrappedError, verdictOf } from '../../gateway/upstream/retry-rules.ts';
import { ConnectionPool } from '../../node/rpc/connection-pool.ts';
import { requestOf } from '../../node/rpc/messages.ts';
import { REROUTED } from '../../node/rpc/pending-calls.ts';
import { realEnv } from '../../shared/env.ts';
import { Connection } from '../../shared/wire/connection.ts';

test('a gateway retries a keyed write that an agent took off a slow server, and no other write', async () => {
  const failure = {
    kind: 'answer',
    text: await unwrappedError(textResponse(REROUTED.status, REROUTED.message)),
  };
  expect(mayHaveApplied(failure)).toBe(true);
  expect([verdictOf(failure, 'once'), verdictOf(failure, 'if-not-applied')]).toEqual(['later', 'answer']);
});

test("a gateway retries a read whose server reset the agent's connection during a long response", async () => {
  const server = createServer((socket) => {
    const request = (stream) => {
      stream.send(200, '', new Uint8Array(0), false);
      // More than one window, so it drains only after the agent has begun to read.
      stream.write(new Uint8Array(300_000));
      stream.onDrain = () => socket.resetAndDestroy();
    };
    const options = { clock: realEnv.clock, hello: { service: 'rpc' }, helloLimitMs: 10_000 };
    new Connection({ ...options, admit: () => ({ request }), closed: () => undefined }).start(socket);
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const pool = new ConnectionPool(realEnv);
  onTestFinished(() => {
    pool.close();
    server.close();
  });
  const request = requestOf('read', 'Status.Leader', {}, { datacenter: '', token: '' });
  const { status, message } = await pool
    .call(`127.0.0.1:${server.address().port}`, request)
    .catch((error) => error);
  const text = await unwrappedError(textResponse(status, message));
  expect(verdictOf({ kind: 'answer', text }, 'always'), text).toBe('later');
});
