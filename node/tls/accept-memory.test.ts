/** @module-tag unit-isolated */

import { once } from 'node:events';
import { createConnection, createServer } from 'node:net';
import { connect } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { ledger } from '../../shared/load/ledger.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { acceptSecurely } from './accept.ts';
import { testCa } from './testing/certificates.ts';

/** @returns the port of a listener that has no memory for a connection */
async function listen(listening: object) {
  ledger.totalBytes = 1024;
  const identity = await testCa().issue('localhost');
  const onSecure = (socket) => socket.on('error', () => undefined).resume();
  const server = createServer(
    acceptSecurely({
      options: () => identity,
      handshakeTimeoutMs: 600_000,
      clock: realEnv.clock,
      onSecure,
      ...listening,
    }),
  );
  onTestFinished(() => void server.close());
  await once(server.listen(0, '127.0.0.1'), 'listening');
  return server.address().port;
}

async function connectTo(listening: object, rejectUnauthorized = false) {
  const socket = connect({ host: '127.0.0.1', port: await listen(listening), rejectUnauthorized });
  await once(socket, 'secureConnect');
  return socket;
}

test('a connection that may be for Raft is counted, but never refused', async () => {
  const socket = await connectTo({});
  expect(ledger.isShort).toBe(true);
  socket.destroy();
  await eventually(() => !ledger.isShort);
});

test('a failed handshake leaves nothing counted', async () => {
  await expect(connectTo({}, true)).rejects.toThrow('certificate');
  await eventually(() => !ledger.isShort);
});

test('an HTTPS connection is refused', async () => {
  await expect(connectTo({ mayRefuse: true })).rejects.toMatchObject({ code: 'ECONNRESET' });
});

test.each([
  ['record', [22, 99, 99]],
  ['message', [22, 3, 1, 0, 8]],
])('an invalid %s at the start of several pieces closes only its connection', async (_, start) => {
  const socket = createConnection(await listen({}), '127.0.0.1')
    .on('error', () => undefined)
    .resume();
  socket.write(Buffer.concat([Buffer.from(start), Buffer.alloc(3000)]));
  await eventually(() => socket.closed && !ledger.isShort);
});
