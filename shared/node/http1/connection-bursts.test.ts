import { once } from 'node:events';
import net from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../env.ts';
import { eventually } from '../../testing/eventually.ts';
import { ConnectionBursts } from './connection-bursts.ts';
import { createFastPath } from './fast-path.ts';

test.runIf(process.platform === 'linux')("a new connection passes another address's burst", async () => {
  const served: string[] = [];
  const fastPath = createFastPath({
    maxHeaderBytes: 1024,
    idleMs: 60_000,
    stallMs: 60_000,
    clock: realEnv.clock,
    openExchange: (_, { clientAddress }) => ({ serve: () => served.push(clientAddress), abandon() {} }),
  });
  const server = net.createServer(fastPath.accept).listen(0, '127.0.0.1');
  onTestFinished(() => {
    fastPath.destroyAll();
    server.close();
  });
  await once(server, 'listening');
  for (const localAddress of [...Array(300).fill('127.0.0.1'), '127.0.0.2'])
    net
      .connect({ host: '127.0.0.1', port: server.address().port, localAddress })
      .resume()
      .write('GET /v1/kv/a HTTP/1.1\r\nHost: a\r\n\r\n');
  await eventually(() => served.length === 301);
  expect(served.indexOf('127.0.0.2')).toBeLessThan(100);
});

test('an endless burst defers a bounded number of connections, and no ordinary client', async () => {
  const bursts = new ConnectionBursts();
  const started = { flood: 0, other: 0 };
  for (let i = 1; i <= 10_000; i++) {
    const address = i % 20 === 0 ? 'other' : 'flood';
    bursts.accepted(address, { start: () => started[address]++ });
    await new Promise(setImmediate);
  }
  expect(started).toEqual({ flood: 9500 - 8192, other: 500 });
  await eventually(() => started.flood === 9500);
});
