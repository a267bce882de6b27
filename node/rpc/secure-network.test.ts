import { once } from 'node:events';
import { connect as connectTcp } from 'node:net';
import { Duplex } from 'node:stream';
import { connect, createSecureContext } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { MAX_HANDSHAKES, SLOT_MS } from '../tls/handshake-queue.ts';
import { secureNetwork } from './secure-network.ts';

async function rpcPort() {
  const { clock } = simulatedEnv(1);
  const [keys, profile] = [[Buffer.alloc(32, 1)], { authorities: [], limits: {} }];
  const network = secureNetwork({
    clock,
    gossipKeys: () => keys,
    tlsProfile: () => profile,
    handshakeTimeoutMs: 600_000,
  });
  const accepted = [];
  const { port, close } = await network.listen(
    '127.0.0.1',
    0,
    (socket) => socket.resume(),
    (socket) => accepted.push(socket) > 0,
  );
  onTestFinished(() => {
    for (const socket of accepted) socket.destroy();
    return close();
  });
  return { clock, accepted, address: { host: '127.0.0.1', port } };
}

function clientHello() {
  return new Promise((write) => connect({ socket: new Duplex({ read() {}, write }) }));
}

test('a completed handshake frees its slot', async () => {
  const { address } = await rpcPort();
  const secureContext = createSecureContext();
  const sockets = Array.from({ length: 3 * MAX_HANDSHAKES }, () =>
    connect({ ...address, secureContext, rejectUnauthorized: false })
      .on('error', () => {})
      .resume(),
  );
  await Promise.all(sockets.map((socket) => once(socket, 'secureConnect')));
  expect(sockets.filter((socket) => socket.destroyed)).toEqual([]);
});

test('further handshakes wait until a stalled peer disconnects or uses up its time', async () => {
  const { accepted, address, clock } = await rpcPort();
  const hello = await clientHello();
  const answered = [];
  const count = MAX_HANDSHAKES + 5;
  for (let i = 0; i < count; i++) {
    const socket = connectTcp(address).on('error', () => {});
    socket.once('data', () => answered.push(socket)).write(hello);
  }
  await eventually(() => accepted.filter(({ bytesRead }) => bytesRead > 0).length === count, 'all hellos');
  await eventually(() => answered.length >= MAX_HANDSHAKES, 'the first responses');
  expect(answered).toHaveLength(MAX_HANDSHAKES);
  connectTcp(address)
    .on('error', () => {})
    .end(hello);
  await eventually(() => accepted[count]?.destroyed, 'a peer that gave up to leave the queue');
  answered[0].destroy();
  await eventually(() => answered.length > MAX_HANDSHAKES, 'the next response');
  expect(answered).toHaveLength(MAX_HANDSHAKES + 1);
  const queued = connect({ ...address, rejectUnauthorized: false }).on('error', () => {});
  await eventually(() => accepted[count + 1]?.bytesRead > 0, 'one more hello');
  clock.advance(SLOT_MS);
  await once(queued, 'secureConnect');
  await eventually(() => answered.length === count, 'the remaining responses');
});
