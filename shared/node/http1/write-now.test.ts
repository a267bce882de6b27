import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { writeNow } from './write-now.ts';

async function pair() {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  const client = connect(server.address().port, '127.0.0.1');
  const [socket] = await once(server, 'connection');
  server.close();
  onTestFinished(() => {
    client.destroy();
    socket.destroy();
  });
  return { client, socket };
}

test('a reused buffer arrives whole and in order, also once the send buffer is full', async () => {
  const { client, socket } = await pair();
  const bytes = Buffer.alloc(16_000);
  const sent = [];
  while (socket.writableLength < 100_000) {
    const copy = Buffer.from(bytes.fill(sent.length).subarray(0, 15_001));
    if (sent.push(copy) % 7 === 0) socket.write(copy);
    else writeNow(socket, bytes, copy.length);
  }
  socket.end();
  expect((await buffer(client)).equals(Buffer.concat(sent))).toBe(true);
});

test('a reset connection is reported by the socket', async () => {
  const { client, socket } = await pair();
  client.resetAndDestroy();
  writeNow(socket, Buffer.from('a'), 1);
  const [error] = await once(socket, 'error');
  expect(error.code).toMatch(/EPIPE|ECONNRESET/);
});
