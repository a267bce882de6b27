import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { silentLogger } from '../../shared/log.ts';
import { eventually, turns } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createClientBackend } from './client-backend.ts';
import { kvApply } from './endpoints.ts';
import { BUSY_WRITES } from './leader-route.ts';
import { listenForRpc } from './listener.ts';
import { sendReply, unpackRequest } from './messages.ts';
import { tcpNetwork } from './network.ts';

/** The address that every server reports as the leader's. */
let leader = '';

async function startServer(name: string) {
  const listener = await listenForRpc({
    bindAddress: '127.0.0.1',
    port: 0,
    env: realEnv,
    log: silentLogger,
    admit: () => ({
      request(stream, _, body) {
        const { kind } = unpackRequest(body);
        const meta = { index: 1, knownLeader: true, lastContactMs: 0 };
        sendReply(stream, { kind, result: listener.port, reply: { meta, value: leader } });
      },
    }),
  });
  onTestFinished(() => listener.stop());
  const port = String(listener.port);
  const tags = { role: 'consul', dc: 'dc1', id: name, vsn: '2', raft_vsn: '3', build: '1.16.4:', port };
  return { listener, member: { name, address: '127.0.0.1', tags, status: 'alive' } };
}

async function startClient() {
  const servers = await Promise.all(['a', 'b', 'c'].map(startServer));
  const env = simulatedEnv(1);
  const dials = [];
  const client = createClientBackend({
    datacenter: 'dc1',
    lan: { members: () => servers.map(({ member }) => member), subscribe: () => () => undefined },
    env,
    log: silentLogger,
    network: {
      connect(host, port) {
        const socket = tcpNetwork.connect(host, port);
        dials.push({ port, socket });
        return socket;
      },
    },
  });
  client.start();
  onTestFinished(() => client.stop());
  /** Fires one timer, and waits for the response to any ping that it sends. */
  const step = async () => {
    const before = dials.map(({ socket }) => ({ socket, read: socket.bytesRead, sent: socket.bytesWritten }));
    env.clock.fireNext();
    await turns(2);
    for (const { socket, read, sent } of before)
      await eventually(() => socket.destroyed || socket.bytesWritten === sent || socket.bytesRead > read);
  };
  return {
    client,
    clock: env.clock,
    dials,
    ports: servers.map(({ listener }) => listener.port),
    /** Resolves to the port of the server that responded. */
    put: () => client.write(kvApply, { key: 'k' }, { datacenter: '', token: '' }),
    async untilDialed(count: number) {
      while (dials.length < count && env.clock.monotonicMs() < 100_000) await step();
      await eventually(() => dials[count - 1].socket.bytesRead > 0, 'the handshake');
    },
    async pass(ms: number) {
      const endMs = env.clock.monotonicMs() + ms;
      while (env.clock.nextDueMs() <= endMs) await step();
      env.clock.advance(endMs - env.clock.monotonicMs());
    },
    async kill(port: number) {
      await servers.find(({ listener }) => listener.port === port).listener.stop();
      await eventually(() => dials.find((dial) => dial.port === port).socket.destroyed, 'the disconnect');
    },
  };
}

test('fails over to a standby connection, and opens the next one only after a pause', async () => {
  const { clock, dials, kill, pass, put, untilDialed } = await startClient();
  const first = await put();
  await untilDialed(2);
  const standby = dials[1].port;
  await pass(14_000);
  await kill(first);
  expect(await put()).toBe(standby);
  expect(dials.filter(({ port }) => port !== first)).toHaveLength(1);
  const failedMs = clock.monotonicMs();
  await untilDialed(dials.length + 1);
  expect([first, standby]).not.toContain(dials.at(-1).port);
  expect(clock.monotonicMs() - failedMs).toBeGreaterThanOrEqual(15_000);
});

test('moves to the leader only when it writes often', async () => {
  const { pass, ports, put } = await startClient();
  const first = await put();
  const leaderPort = ports.find((port) => port !== first);
  leader = `127.0.0.1:${leaderPort}`;
  for (let period = 0; period < 2; period++) {
    await pass(5000);
    for (let n = 1; n < BUSY_WRITES; n++) expect(await put()).toBe(first);
  }
  await eventually(async () => (await put()) === leaderPort, 'the move');
});

test('leaves no timer behind when a request fails after the stop', async () => {
  const { client, clock, put } = await startClient();
  client.stop();
  const failed = expect(put()).rejects.toThrow('connection pool closed');
  await clock.advanceAsync(10_000);
  await failed;
  expect(clock.nextDueMs()).toBeUndefined();
});
