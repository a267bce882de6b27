import { once } from 'node:events';
import http2 from 'node:http2';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, onTestFinished, test } from 'vitest';
import { eventually } from '../../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { EXCHANGE } from '../../http/exchange.ts';
import { openListener } from './listener.ts';

const REQUEST_TIMEOUT_MS = 300_000;

/** `/wait` responds after `release`, and `/upload` records what became of its body. */
async function start() {
  const { clock } = simulatedEnv(1);
  const released = Promise.withResolvers<void>();
  const seen: string[] = [];
  const listener = await openListener({
    host: '127.0.0.1',
    port: 0,
    maxHeaderBytes: 16_384,
    requestTimeoutMs: REQUEST_TIMEOUT_MS,
    isDraining: () => false,
    clock,
    async fetch(_request, { [EXCHANGE]: exchange }) {
      seen.push(exchange.target);
      if (exchange.target === '/upload') seen.push(await text(exchange.openBody()).catch(() => 'aborted'));
      if (exchange.target === '/wait') await released.promise;
      return exchange.toResponse({ status: 200, headers: [], body: Buffer.from('done') });
    },
  });
  const session = http2.connect(listener.url);
  onTestFinished(() => {
    session.destroy();
    listener.destroyConnections();
    return listener.close();
  });
  await once(session, 'remoteSettings');
  /** A round trip, after which a GOAWAY would have arrived. Pings do not count as use. */
  const isOpenAfter = async (ms: number): Promise<boolean> => {
    const ping = () => new Promise((resolve) => (session.closed ? resolve(0) : session.ping(resolve)));
    await ping();
    clock.advance(ms);
    await ping();
    await ping();
    return !session.closed;
  };
  return { clock, isOpenAfter, listener, release: released.resolve, seen, session };
}

test('a connection without a first request is closed after 60 s', async () => {
  const { isOpenAfter } = await start();
  expect([await isOpenAfter(59_999), await isOpenAfter(1)]).toEqual([true, false]);
});

test.each([0, 125_000, 600_000])(
  'a connection is closed 120 s after a request that took %i ms',
  async (ms) => {
    const { isOpenAfter, release, seen, session } = await start();
    const response = text(session.request({ ':path': '/wait' }));
    await eventually(() => seen.length === 1);
    expect(await isOpenAfter(ms)).toBe(true);
    release();
    expect(await response).toBe('done');
    await isOpenAfter(0);
    expect([await isOpenAfter(119_999), await isOpenAfter(1)]).toEqual([true, false]);
  },
);

test('a stalled upload is aborted, and the other requests of its connection are not', async () => {
  const { isOpenAfter, release, seen, session } = await start();
  const withBody = text(session.request({ ':method': 'PUT', ':path': '/wait' }).end('complete'));
  const upload = session.request({ ':method': 'PUT', ':path': '/upload' }).on('error', () => undefined);
  upload.write('incomplete');
  await eventually(() => seen.length === 2);
  await isOpenAfter(REQUEST_TIMEOUT_MS - 1);
  expect(upload.closed).toBe(false);
  expect(await isOpenAfter(1)).toBe(true);
  await eventually(() => upload.closed && seen.length === 3);
  expect(seen.at(-1)).toBe('aborted');
  release();
  expect(await withBody).toBe('done');
});

test('a slow upload takes as long as it needs', async () => {
  const { isOpenAfter, seen, session } = await start();
  const upload = session.request({ ':method': 'PUT', ':path': '/upload' });
  for (const part of 'abc') {
    await new Promise((resolve) => upload.write(part, resolve));
    await isOpenAfter(REQUEST_TIMEOUT_MS - 1);
  }
  expect(await text(upload.end())).toBe('done');
  expect(seen).toEqual(['/upload', 'abc']);
});

test('a watch is no upload, even if its client never ends the request', async () => {
  const { isOpenAfter, release, seen, session } = await start();
  const response = text(session.request({ ':path': '/wait' }, { endStream: false }));
  await eventually(() => seen.length === 1);
  await isOpenAfter(REQUEST_TIMEOUT_MS);
  release();
  expect(await response).toBe('done');
});

test('a client that ignores the end of its connection does not keep it', async () => {
  const { clock, listener, session } = await start();
  session.destroy();
  const socket = connect({ port: new URL(listener.url).port, host: '127.0.0.1', allowHalfOpen: true });
  onTestFinished(() => void socket.destroy());
  const emptySettings = '\0\0\0\x04\0\0\0\0\0';
  socket.on('error', () => undefined).write(`PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n${emptySettings}`);
  await once(socket, 'data');
  clock.advance(60_000);
  await once(socket.resume(), 'end');
  let isClosed = false;
  void listener.close().then(() => {
    isClosed = true;
  });
  await eventually(() => {
    clock.advance(1000);
    return isClosed;
  });
});
