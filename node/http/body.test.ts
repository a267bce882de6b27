import { once } from 'node:events';
import { connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { startTestServer } from './testing/test-server.ts';

test('a client that sends all of a 20 MB value before it reads gets the 413', async () => {
  const server = await startTestServer();
  onTestFinished(() => server.server.close(0));
  const body = Buffer.alloc(20_000_000);
  const socket = connect(Number(new URL(server.url).port), '127.0.0.1');
  onTestFinished(() => void socket.destroy());
  const sent = Promise.withResolvers();
  socket.on('error', sent.resolve);
  socket.write(`PUT /v1/kv/big HTTP/1.1\r\nHost: localhost\r\nContent-Length: ${body.length}\r\n\r\n`);
  socket.write(body, sent.resolve);
  expect(await sent.promise).toBeFalsy();
  expect(String(await once(socket, 'data'))).toMatch(/^HTTP\/1.1 413/);
});
