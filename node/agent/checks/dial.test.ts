/** Checks of a name with several addresses, against a listener that drops connection attempts. */

import dns from 'node:dns';
import { once } from 'node:events';
import { connect, createServer, isIP } from 'node:net';
import { Worker } from 'node:worker_threads';
import { expect, onTestFinished, test, vi } from 'vitest';
import { realEnv } from '../../../shared/env.ts';
import { isConnectionRefused } from '../../../shared/formats/go-errors.ts';
import { closed, closedPort } from '../testing/loopback.ts';
import { createProbe } from './kinds.ts';

const LISTENER = `const { parentPort, workerData } = require('node:worker_threads');
const server = require('node:http').createServer((_, response) => response.end());
server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
  parentPort.postMessage(server.address().port);
  Atomics.wait(workerData, 0, 0);
});`;

/** Linux drops SYNs while the accept queue is full, and the client repeats them after a second. */
async function stalledListener() {
  const gate = new Int32Array(new SharedArrayBuffer(4));
  const worker = new Worker(LISTENER, { eval: true, workerData: gate });
  const [port] = await once(worker, 'message');
  const queued = [0, 1].map(() => connect(port, '127.0.0.1').on('error', () => {}));
  await Promise.all(queued.map((socket) => once(socket, 'connect')));
  onTestFinished(() => void worker.terminate());
  return { port, resume: () => Atomics.store(gate, 0, 1) && Atomics.notify(gate, 0) };
}

function probe(definition: object, addresses: readonly string[], onAnswer = () => {}) {
  const lookup = vi.spyOn(dns, 'lookup').mockImplementation((host, { hints }, done) => {
    // getaddrinfo does not count loopback as a configured address.
    const found = addresses
      .map((address) => ({ address, family: isIP(address) }))
      .filter(({ family }) => family === 4 || hints !== dns.ADDRCONFIG);
    process.nextTick(done, null, isIP(host) === 0 ? found : [{ address: host, family: 4 }]);
    setImmediate(onAnswer);
  });
  onTestFinished(() => lookup.mockRestore());
  const settings = { clock: realEnv.clock, outputMaxSize: 4096, tls: () => ({}) };
  return createProbe({ Interval: 1e9, ...definition }, settings)(new AbortController().signal);
}

test.runIf(process.platform === 'linux')('a slow address passes although the next one refuses', async () => {
  const { port, resume } = await stalledListener();
  const results = await Promise.all(
    [{ TCP: `web.test:${port}` }, { HTTP: `http://web.test:${port}/` }].map((definition) =>
      probe(definition, ['127.0.0.1', '127.0.0.2'], resume),
    ),
  );
  expect(results).toMatchObject([{ status: 'passing' }, { status: 'passing' }]);
});

test.runIf(process.platform === 'linux')('a silent address does not use up the timeout', async () => {
  const { port } = await stalledListener();
  const other = createServer((socket) => socket.destroy()).listen(port, '127.0.0.2');
  await once(other, 'listening');
  onTestFinished(() => closed(other));
  const check = { TCP: `web.test:${port}`, Timeout: 2e9 };
  expect(await probe(check, ['127.0.0.1', '127.0.0.2'])).toMatchObject({ status: 'passing' });
  expect((await probe({ ...check, Timeout: 1e7 }, ['127.0.0.1'])).output).toContain('i/o timeout');
});

test('on a machine whose only IPv6 address is ::1, only localhost is looked up for IPv6', async ({
  skip,
}) => {
  const server = createServer((socket) => socket.destroy()).listen(await closedPort(), '::1');
  await once(server, 'listening').catch(() => skip('IPv6 is disabled'));
  onTestFinished(() => closed(server));
  const run = (host: string) => probe({ TCP: `${host}:${server.address().port}` }, ['127.0.0.1', '::1']);
  expect(await run('localhost')).toMatchObject({ status: 'passing' });
  expect(await run('web.test')).toMatchObject({ status: 'critical' });
});

test('fails once every address has refused', async () => {
  const port = await closedPort();
  expect(await probe({ TCP: `web.test:${port}` }, ['127.0.0.1', '127.0.0.1'])).toEqual({
    status: 'critical',
    output: `dial tcp 127.0.0.1:${port}: connect: connection refused`,
    isRefused: true,
  });
});

test.each([
  ['EADDRNOTAVAIL', '::1', true],
  ['ENETUNREACH', '2001:db8::1', true],
  ['EHOSTUNREACH', '2001:db8::1', false],
  ['ENETUNREACH', '192.0.2.2', false],
])('a refusal beside %s from %s counts: %s', (code, address, isRefused) => {
  const attempts = [
    { code: 'ECONNREFUSED', address: '192.0.2.1' },
    { code, address },
  ];
  const errors = attempts.map((fields) => Object.assign(new Error(), fields));
  expect(isConnectionRefused(new AggregateError(errors))).toBe(isRefused);
});

test.runIf(process.platform === 'linux')(
  'a check of [::] reaches a listener that has only IPv4',
  async () => {
    const listener = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(listener, 'listening');
    onTestFinished(() => void listener.close());
    expect(await probe({ TCP: `[::]:${listener.address().port}` }, [])).toMatchObject({ status: 'passing' });
  },
);
