/** Raft dials a peer at its gossip address, and falls back to the configured one. */

import { createServer, type Server } from 'node:net';
import { afterEach, expect, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { Connection } from '../../shared/wire/connection.ts';
import type { NodeId } from '../raft/types.ts';
import { createRaftNetwork } from './raft-network.ts';

const servers: Server[] = [];
afterEach(async () => {
  await Promise.all(servers.splice(0).map((server) => new Promise((resolve) => server.close(resolve))));
});

/** Starts a listener that sends its hello and closes, and counts connections. */
async function listener() {
  let connections = 0;
  const server = createServer((socket) => {
    connections++;
    const connection: Connection = new Connection({
      clock: realEnv.clock,
      hello: { service: 'raft' },
      helloLimitMs: 1000,
      admit() {
        setImmediate(() => connection.leave());
        return {};
      },
      closed: () => undefined,
    });
    connection.start(socket);
  });
  servers.push(server);
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  const found = server.address();
  const port = typeof found === 'object' && found !== null ? found.port : 0;
  return { address: `127.0.0.1:${port}`, count: () => connections };
}

const peer = (address: string) => ({ id: 'b' as NodeId, address, isVoter: true });

/** Connects `times` times, waiting for the peer to close each connection. */
async function connect(live: string | undefined, configured: string, times = 1): Promise<void> {
  const network = createRaftNetwork({
    env: realEnv,
    addressOf: (id) => (id === 'b' ? live : undefined),
    silenceMs: 5000,
  });
  for (let i = 0; i < times; i++)
    await new Promise<void>((closed) => network.connect(peer(configured), closed));
}

test('prefers the gossip address', async () => {
  const [old, now] = [await listener(), await listener()];
  await connect(now.address, old.address);
  expect([old.count(), now.count()]).toEqual([0, 1]);
});

test('uses the configured address if gossip has none or is stale', async () => {
  const old = await listener();
  await connect(undefined, old.address);
  await connect('127.0.0.1:1', old.address, 2);
  expect(old.count()).toBe(2);
});

test('accepts only connections addressed to this server, and only once Raft is open', () => {
  const network = createRaftNetwork({ env: realEnv, addressOf: () => undefined, silenceMs: 5000 });
  const connection = new Connection({
    clock: realEnv.clock,
    hello: { service: 'raft' },
    helloLimitMs: 1000,
    closed: () => undefined,
  });
  const admit = (to: string, level = 10) =>
    network.admit({ service: 'raft', level, from: 'b', to, address: '10.0.0.2:8300' }, connection);
  expect(() => admit('a')).toThrow('raft is not open yet');
  const received: string[] = [];
  network.join({ from: 'a' as NodeId, address: '10.0.0.1:8300' }, ({ address, id }) => {
    received.push(`${id} at ${address}`);
    return { message: () => undefined, closed: () => undefined };
  });
  expect(() => admit('c')).toThrow('message for server c reached a');
  expect(() => admit('a', 9)).toThrow('Upgrade every member to 0.11.0 first');
  admit('a');
  expect(received).toEqual(['b at 10.0.0.2:8300']);
  connection.close();
});
