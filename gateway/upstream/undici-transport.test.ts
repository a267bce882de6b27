/** Only `not-sent` lets the gateway repeat a write without an idempotency key. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { expect, onTestFinished, test } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { NO_BODY } from '../http/message.ts';
import { getter } from './agent-polls.ts';
import { PING, UpstreamError } from './transport.ts';
import { createUndiciTransport } from './undici-transport.ts';
import { createWireTransport } from './wire-transport.ts';

async function open(respond) {
  const [port] = await freePorts(1);
  const received = [];
  const server = createServer((request, response) => {
    if (request.method === PING.method) return response.end();
    received.push(request.url);
    respond(response);
  });
  await once(server.listen(port, '127.0.0.1'), 'listening');
  const transport = createUndiciTransport({
    clock: simulatedEnv(1).clock,
    maxConnections: 1,
    maxBlockingQueries: 1,
    maxHeaderBytes: 1024,
    responseLimitBytes: 1024,
    connectTimeoutMs: 0,
  });
  onTestFinished(async () => {
    await transport.close();
    server.close();
  });
  const write = { method: 'PUT', target: '/a', headers: [], body: NO_BODY, delivery: 'whole', timeoutMs: 0 };
  const send = (changes = {}) => transport.send(`http://127.0.0.1:${port}`, { ...write, ...changes });
  return { server, received, send };
}

const truncate = (response) => response.write('part', () => response.socket.end());

test('a refused connection is not-sent', async () => {
  const { server, send } = await open();
  await once(server.close(), 'close');
  await expect(send()).rejects.toMatchObject({ kind: 'not-sent' });
});

test.each([
  ['closes', (response) => response.socket.end()],
  ['resets', (response) => response.socket.resetAndDestroy()],
  ['does not speak HTTP', (response) => response.socket.end('nonsense\r\n')],
  ['truncates its response', truncate],
])('a write is broken, and sent once, if the agent %s', async (_, respond) => {
  const { received, send } = await open(respond);
  await expect(send()).rejects.toMatchObject({ kind: 'broken' });
  expect(received).toEqual(['/a']);
});

test('a silent agent is a timeout', async () => {
  const { send } = await open(() => undefined);
  await expect(send({ timeoutMs: 1 })).rejects.toMatchObject({ kind: 'timeout' });
});

test('a truncated stream ends with an error', async () => {
  const { send } = await open(truncate);
  const { body } = await send({ delivery: 'stream' });
  await expect(Array.fromAsync(body)).rejects.toMatchObject({ kind: 'broken' });
});

test('a write that is abandoned in the queue never reaches the agent', async () => {
  const { received, send } = await open((response) => response.end());
  const reason = new UpstreamError('abandoned', 'the client disconnected');
  const aborts = [];
  const first = send();
  const queued = send({ target: '/b', onStart: (abort) => aborts.push(abort) });
  aborts[0](reason);
  await expect(queued).rejects.toBe(reason);
  await Promise.all([first, send({ target: '/c' })]);
  expect(received).toEqual(['/a', '/c']);
});

test("the gateway's own lack of descriptors does not count as the agent's failure", async () => {
  const error = Object.assign(new Error('connect EMFILE'), { code: 'EMFILE', syscall: 'connect' });
  const options = {
    connect: (_target, callback) => void setImmediate(callback, error, null),
    clock: realEnv.clock,
    connectTimeoutMs: 60_000,
    maxConnections: 1,
    maxBlockingQueries: 1,
    maxHeaderBytes: 8192,
  };
  const fallback = createUndiciTransport(options);
  const multiplexed = createWireTransport({ ...options, fallback });
  for (const each of [fallback, multiplexed])
    await expect(getter({ token: '', transport: each })('http://127.0.0.1:1', '/')).rejects.toMatchObject({
      kind: 'connection-limit',
      message: expect.stringContaining('The gateway has too many open files'),
    });
  await multiplexed.close();
});
