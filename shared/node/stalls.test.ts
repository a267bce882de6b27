/**
 * Paused and slow readers on real connections, with simulated time.
 *
 * @module-tag unit-isolated
 */

import { once } from 'node:events';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect, createServer } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test } from 'vitest';
import { STALL_MS, SWEEP_MS } from '../load/limits.ts';
import { eventually } from '../testing/eventually.ts';
import { limitMemory } from '../testing/memory.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { ConnectionSet } from './connection.ts';
import { endWithBody, writeBodyPart } from './http2-bodies.ts';
import { SendQueue, stallPolicy } from './stalls.ts';
import { listenHttp2 } from './testing/http2-server.ts';

const VALUE = Buffer.alloc(400_000);
const ignore = () => undefined;

async function readBytes(stream, bytes: number): Promise<void> {
  for (let left = bytes; left > 0;) {
    const chunk = stream.read(Math.min(left, stream.readableLength) || 1);
    if (chunk === null) await once(stream, 'readable');
    else left -= chunk.length;
  }
}

function asAgent() {
  stallPolicy.endsAlways = false;
  onTestFinished(() => {
    stallPolicy.endsAlways = true;
  });
  return limitMemory();
}

describe('HTTP/1.1', () => {
  async function setUp() {
    const { clock } = simulatedEnv(1);
    const server = createServer().listen(0, '127.0.0.1');
    await once(server, 'listening');
    const client = connect(server.address().port, '127.0.0.1').on('error', ignore);
    const [socket] = await once(server, 'connection');
    onTestFinished(() => void server.close(client.destroy()));
    new ConnectionSet(clock).accept(socket.on('error', ignore));
    return { clock, client, socket };
  }

  test('a quiet connection stays, and one that is not read ends after a minute', async () => {
    const { clock, socket } = await setUp();
    clock.advance(10 * STALL_MS);
    socket.write(Buffer.alloc(32 << 20));
    clock.advance(STALL_MS);
    expect(socket.destroyed).toBe(false);
    clock.advance(SWEEP_MS);
    expect(socket.destroyed).toBe(true);
  });

  test('an agent keeps a paused reader until memory is scarce', async () => {
    const memory = asAgent();
    const { clock, socket } = await setUp();
    socket.write(Buffer.alloc(32 << 20));
    clock.advance(10 * STALL_MS);
    expect(socket.destroyed).toBe(false);
    memory.fill();
    clock.advance(SWEEP_MS);
    expect(socket.destroyed).toBe(true);
  });

  test.runIf(process.platform === 'linux')('a reader too slow to complete any write stays', async () => {
    const { clock, client, socket } = await setUp();
    socket.write(Buffer.alloc(64 << 20));
    const queue = new SendQueue();
    for (let round = 0; round < 4; round++) {
      clock.advance(STALL_MS / 2);
      // Reads until the kernel's sizes, which arrive in the background, show it.
      let nowMs = clock.monotonicMs();
      await eventually(async () => {
        await readBytes(client, 64 * 1024);
        nowMs += SWEEP_MS;
        return queue.hasChanged(socket, nowMs);
      });
    }
    expect([socket.destroyed, socket.writableLength]).toEqual([false, 64 << 20]);
  });
});

describe('HTTP/2', () => {
  async function setUp(initialWindowSize = 65_535) {
    const { clock } = simulatedEnv(1);
    const server = await listenHttp2(clock);
    const client = connectHttp2(`http://127.0.0.1:${server.address().port}`, {
      settings: { initialWindowSize },
    });
    await once(client, 'localSettings');
    client.setLocalWindowSize(2 ** 30);
    onTestFinished(() => void server.close(client.destroy()));
    const open = async (body?: Buffer) => {
      const request = client.request().on('error', ignore);
      const [stream] = await once(server, 'stream');
      stream.on('error', ignore).respond();
      if (body !== undefined) void endWithBody(stream, body);
      await once(request, 'response');
      return { request, stream };
    };
    /** Each round trip can carry another window. */
    const settle = async () => {
      for (let i = 0; i < 4; i++) await new Promise((resolve) => client.ping(resolve));
    };
    return { clock, open, settle };
  }

  test('paused responses end together after a minute, although others pass', async () => {
    const { clock, open, settle } = await setUp();
    const paused = [];
    while (paused.length < 20) paused.push(await open(VALUE));
    const quiet = await open();
    await writeBodyPart(quiet.stream, Buffer.from('event'));
    const waiting = await open();
    await settle();
    // The first sweep sees the windows being filled.
    for (let ms = 0; ms < STALL_MS + 2 * SWEEP_MS; ms += SWEEP_MS) {
      if (ms <= STALL_MS) expect(paused.some(({ stream }) => stream.destroyed)).toBe(false);
      await buffer((await open(ms % 10_000 ? VALUE : Buffer.from('small'))).request);
      await settle();
      clock.advance(SWEEP_MS);
    }
    expect(paused.every(({ stream }) => stream.destroyed)).toBe(true);
    expect([quiet.stream.destroyed, waiting.stream.destroyed]).toEqual([false, false]);
    await eventually(() =>
      paused.every(({ request }) => request.rstCode === constants.NGHTTP2_INTERNAL_ERROR),
    );
  });

  test('a small response that the window holds back ends too', async () => {
    const { clock, open } = await setUp(0);
    const { stream } = await open(Buffer.from('small'));
    clock.advance(STALL_MS + SWEEP_MS);
    expect(stream.destroyed).toBe(true);
  });

  test('an agent keeps a paused response until memory is scarce', async () => {
    const memory = asAgent();
    const { clock, open } = await setUp(0);
    const { stream } = await open(VALUE);
    clock.advance(10 * STALL_MS);
    expect(stream.destroyed).toBe(false);
    memory.fill();
    clock.advance(SWEEP_MS);
    expect(stream.destroyed).toBe(true);
  });

  test('a client that reads its responses in order, less than a slice per minute, gets them all', async () => {
    const { clock, open, settle } = await setUp();
    const responses = [await open(VALUE), await open(VALUE)];
    for (const { request } of responses)
      for (let i = 0; i < 8; i++) {
        await readBytes(request, VALUE.length / 8);
        await settle();
        clock.advance(20_000);
      }
    expect(responses.map(({ request }) => request.rstCode)).toEqual([0, 0]);
  });
});
