import { afterEach, describe, expect, test } from 'vitest';
import { collect } from '../http/body.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { turnCounter } from '../testing/turn-counter.ts';
import { Connection, type ConnectionOptions, MAX_STREAMS, type Service } from './connection.ts';
import { FrameWriter, KIND, MAX_BODY_BYTES, RESET, WINDOW_BYTES, type WireError } from './frames.ts';
import type { Hello } from './hello.ts';
import type { Stream } from './stream.ts';
import { PipeEnd } from './testing/pipe.ts';

const HELLO: Hello = { service: 'rpc', from: 'a', to: 'b', address: '10.0.0.1:8300' };
const LIMIT = 2 ** 30;

let env = simulatedEnv(1);
afterEach(() => {
  env = simulatedEnv(1);
});

/** Waits for all in-flight frames to arrive. */
async function settle(): Promise<void> {
  for (let i = 0; i < 40; i++) await new Promise(setImmediate);
}

/** Advances the clock, and lets pings be answered. */
async function pass(seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    await settle();
    env.clock.advance(1000);
  }
  await settle();
}

interface End {
  readonly connection: Connection;
  readonly socket: PipeEnd;
  /** The errors with which the connection closed. */
  readonly ends: string[];
}

function end(socket: PipeEnd, options: Partial<ConnectionOptions>): End {
  const ends: string[] = [];
  const connection = new Connection({
    clock: env.clock,
    hello: HELLO,
    helloLimitMs: 1000,
    closed: (error) => void ends.push(error.message),
    ...options,
  });
  return { connection, socket, ends };
}

/** Creates a connected client and server. */
function pair(service: Service, options: Partial<ConnectionOptions> = {}): [End, End] {
  const [near, far] = PipeEnd.pair();
  const ends: [End, End] = [end(near, options), end(far, { ...options, admit: () => service })];
  for (const { connection, socket } of ends) connection.start(socket);
  return ends;
}

type ReceivedResponse = { status: number; head: string; size: number; text: string };

/** Sends a request and waits for the complete response. */
function ask(
  connection: Connection,
  head: string,
  body: Uint8Array = Buffer.alloc(0),
): Promise<ReceivedResponse> {
  return new Promise((resolve, reject) => {
    connection.request(head, body, {
      answered: (status, text, response) =>
        void collect(response, LIMIT).then((bytes) => {
          const whole = Buffer.from(bytes as Uint8Array);
          resolve({ status, head: text, size: whole.length, text: whole.subarray(0, 20).toString() });
        }, reject),
      closed: (error) => {
        if (error !== undefined) reject(error);
      },
    });
  });
}

const failure = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => 'none',
    (error: WireError) => `${error.kind}: ${error.message}`,
  );

/** Responds with the request's head and body length. */
const echo: Service = {
  request: (stream, head, body) =>
    void collect(body, LIMIT).then(
      (bytes) => stream.send(200, head, String((bytes as Uint8Array).length)),
      () => stream.cancel(),
    ),
};

describe('requests', () => {
  test('wait for the handshake, which identifies the client', async () => {
    const [near, far] = PipeEnd.pair();
    const dialler = end(near, {});
    const early = ask(dialler.connection, 'early');
    let received: Hello | undefined;
    const admit = (hello: Hello): Service => {
      received = hello;
      return echo;
    };
    const acceptor = end(far, { admit });
    dialler.connection.start(near);
    await settle();
    expect(dialler.connection.isHandshakeComplete).toBe(false);
    acceptor.connection.start(far);
    expect(await early).toMatchObject({ status: 200, head: 'early' });
    expect(received).toEqual({ ...HELLO, level: 11 });
  });

  test('and responses of any size are multiplexed', async () => {
    const [{ connection, socket }] = pair({
      request: (stream, head, body) =>
        void collect(body, LIMIT).then((bytes) => stream.send(200, head, bytes as Uint8Array)),
    });
    const sizes = [0, 1, 5000, MAX_BODY_BYTES, MAX_BODY_BYTES + 1, 20 * WINDOW_BYTES + 7];
    const responses = sizes.map((size) => ask(connection, String(size), Buffer.alloc(size, 'x')));
    expect((await Promise.all(responses)).map(({ head, size }) => [head, size])).toEqual(
      sizes.map((size) => [String(size), size]),
    );
    expect(socket.destroyed).toBe(false);
  });

  test('wrap their stream IDs without reusing an open one', async () => {
    const streams = new Set<number>();
    const held: Stream[] = [];
    const [{ connection }] = pair({
      request: (stream, head) => {
        expect(streams.has(stream.id)).toBe(false);
        if (head === 'held') held.push(stream);
        else stream.send(200, head, '');
        if (head === 'held') streams.add(stream.id);
      },
    });
    const last = ask(connection, 'held');
    for (let i = 0; i < 30; i++)
      await Promise.all(Array.from({ length: 100 }, (_, n) => ask(connection, String(n))));
    held[0]?.send(200, 'at last', '');
    expect((await last).head).toBe('at last');
  });

  test('and responses are batched into one socket write', async () => {
    const [client, server] = pair(echo);
    await ask(client.connection, 'first');
    const before = [client.socket.writes, server.socket.writes];
    await Promise.all(Array.from({ length: 100 }, (_, n) => ask(client.connection, String(n))));
    expect(client.socket.writes - (before[0] ?? 0)).toBe(1);
    expect(server.socket.writes - (before[1] ?? 0)).toBeLessThanOrEqual(2);
  });

  test('beyond the stream limit fail as not sent', async () => {
    const [{ connection, socket }] = pair({ request: () => undefined });
    const open = Array.from({ length: MAX_STREAMS }, () => failure(ask(connection, '')));
    expect(await failure(ask(connection, ''))).toBe('not-sent: too many requests in progress');
    await settle();
    socket.destroy();
    expect(new Set(await Promise.all(open))).toEqual(new Set(['broken: EOF']));
  });

  test('fail as not sent if the peer has no request handler', async () => {
    const [{ connection }] = pair({});
    expect(await failure(ask(connection, ''))).toBe('not-sent: the peer refused the request');
  });

  test('notify the other side when either side cancels', async () => {
    const ended: (string | undefined)[] = [];
    const streams: Stream[] = [];
    const [{ connection }] = pair({
      request: (stream) => {
        streams.push(stream);
        stream.listener = { closed: (error) => void ended.push(error?.message) };
      },
    });
    const stream = connection.request('', Buffer.alloc(0), { closed: () => undefined });
    await settle();
    stream.cancel();
    await settle();
    expect(ended).toEqual(['canceled']);
    const broken = failure(ask(connection, ''));
    await settle();
    streams[1]?.cancel();
    expect(await broken).toBe('broken: the peer aborted the response');
  });
});

describe('large bodies', () => {
  test('are flow-controlled and do not block other streams', async () => {
    const long = Buffer.alloc(8 * WINDOW_BYTES, 'x');
    let isGone = false;
    const [{ connection }] = pair({
      request: (stream, head) => {
        if (head === 'long')
          stream.onDrain = () => {
            isGone = true;
          };
        stream.send(200, '', head === 'long' ? long : 'short');
      },
    });
    const body = await new Promise<ReadableStream<Uint8Array>>((resolve) => {
      connection.request('long', Buffer.alloc(0), {
        answered: (_status, _head, response) => resolve(response as ReadableStream<Uint8Array>),
        closed: () => undefined,
      });
    });
    expect((await ask(connection, 'short')).text).toBe('short');
    await settle();
    expect(isGone).toBe(false);
    let size = 0;
    for await (const chunk of body) size += chunk.length;
    expect([size, isGone]).toEqual([long.length, true]);
  });

  test('are interleaved with small ones', async () => {
    const order: string[] = [];
    const [{ connection }, { socket }] = pair(
      {
        request: (stream, head) =>
          stream.send(200, head, Buffer.alloc(head === 'long' ? 64 * WINDOW_BYTES : 1)),
      },
      { windowBytes: LIMIT },
    );
    await ask(connection, 'first');
    socket.bytesPerTurn = WINDOW_BYTES;
    const long = ask(connection, 'long').then(() => order.push('long'));
    for (let i = 0; i < 5; i++) await new Promise(setImmediate);
    await ask(connection, 'short').then(() => order.push('short'));
    await long;
    expect(order).toEqual(['short', 'long']);
  });

  test('are aborted if the source fails or the response arrives early', async () => {
    const bodies: Promise<string>[] = [];
    const [{ connection }] = pair({
      request: (stream, head, body) => {
        bodies.push(failure(collect(body, LIMIT)));
        if (head === 'early') stream.send(413, '', '');
      },
    });
    let answered = 0;
    const listener = { answered: () => void answered++, closed: () => undefined };
    const early = connection.request('early', Buffer.alloc(0), listener, false);
    async function* endless(): AsyncGenerator<Uint8Array> {
      for (;;) yield Buffer.alloc(100_000);
    }
    await early.writeAll(endless());
    expect(answered).toBe(1);
    const broken = connection.request('', Buffer.alloc(0), listener, false);
    broken.write(Buffer.from('half'));
    await settle();
    broken.cancel();
    expect(await Promise.all(bodies)).toEqual(['broken: the stream is closed', 'broken: canceled']);
  });

  test('are aborted at the buffer limit if they are not read', async () => {
    const response = Buffer.alloc(16 * 1024 * 1024);
    const [{ connection }] = pair({ request: (stream) => stream.send(200, '', response) });
    const ends: string[] = [];
    const heads: number[] = [];
    for (let i = 1; i <= 18; i++)
      connection.request('', Buffer.alloc(0), {
        answered: () => void heads.push(i),
        closed: (error) => void ends.push(`${i} ${error?.message}`),
      });
    await settle();
    expect(ends).toEqual([17, 18].map((i) => `${i} the peer aborted the response`));
  });
});

describe('messages', () => {
  test('arrive immediately, in order and intact', async () => {
    const received: string[] = [];
    const [{ connection, socket }] = pair({ message: (bytes) => void received.push(bytes.toString()) });
    expect(connection.message(Buffer.from('waits '), Buffer.from('for the greeting'))).toBe(true);
    await settle();
    const before = socket.writes;
    connection.message(Buffer.from('a'));
    expect(socket.writes).toBe(before + 1);
    connection.message(Buffer.from('b'));
    await settle();
    expect(received).toEqual(['waits for the greeting', 'a', 'b']);
    connection.close();
    expect(connection.message(Buffer.from('c'))).toBe(false);
  });

  test('are dropped if the peer stops reading', async () => {
    const [{ connection, socket }] = pair({ message: () => undefined });
    await settle();
    socket.bytesPerTurn = 0;
    const message = Buffer.alloc(16 * 1024 * 1024);
    const sent = [1, 2, 3, 4, 5, 6].map(() => connection.message(message));
    expect(sent).toEqual([true, true, true, true, false, false]);
  });
});

describe('closing', () => {
  test('fails unwritten requests as not sent and the others as broken', async () => {
    const [{ connection, socket }] = pair({ request: () => undefined });
    const sent = failure(ask(connection, ''));
    await settle();
    const unsent = failure(ask(connection, ''));
    socket.fail(new Error('reset'));
    expect([await sent, await unsent, await failure(ask(connection, ''))]).toEqual([
      'broken: reset',
      'not-sent: reset',
      'not-sent: the connection has ended',
    ]);
  });

  test('a graceful shutdown finishes open requests and rejects new ones', async () => {
    const streams: Stream[] = [];
    const [client, server] = pair({ request: (stream) => void streams.push(stream) });
    const last = ask(client.connection, '');
    await settle();
    server.connection.leave();
    const crossing = failure(ask(client.connection, ''));
    expect(await crossing).toBe('not-sent: the peer refused the request');
    expect(client.connection.isUsable).toBe(false);
    expect(await failure(ask(client.connection, ''))).toBe('not-sent: the peer is shutting down');
    expect(client.ends).toEqual([]);
    streams[0]?.send(200, 'last', '');
    expect((await last).head).toBe('last');
    await settle();
    expect([client.ends, server.ends]).toEqual([['EOF'], ['EOF']]);
  });

  test('a graceful shutdown rejects requests that race with it, even on an idle connection', async () => {
    const [client, server] = pair(echo);
    await ask(client.connection, '');
    server.connection.leave();
    expect(await failure(ask(client.connection, ''))).toBe('not-sent: the peer refused the request');
    await settle();
    expect([client.ends, server.ends]).toEqual([['EOF'], ['EOF']]);
  });

  test('closes if the peer misses keepalives, but tolerates slow responses', async () => {
    const [{ connection, socket, ends }] = pair({ request: () => undefined });
    const response = failure(ask(connection, ''));
    await pass(60);
    expect(ends).toEqual([]);
    socket.isCut = true;
    env.clock.advance(7199);
    expect(connection.isUsable).toBe(true);
    env.clock.advance(2401);
    expect(await response).toBe('broken: i/o timeout');
  });

  test('a probed peer has one second to respond', async () => {
    const [{ connection, socket }] = pair({ request: () => undefined });
    const response = failure(ask(connection, ''));
    await settle();
    connection.probe();
    await settle();
    env.clock.advance(1001);
    expect(connection.isUsable).toBe(true);
    socket.isCut = true;
    connection.probe();
    env.clock.advance(1001);
    expect(await response).toBe('broken: i/o timeout');
  });

  test('closes after five idle minutes, and not before', async () => {
    const [client] = pair(echo);
    await ask(client.connection, '');
    await pass(200);
    await ask(client.connection, '');
    await pass(299);
    expect(client.ends).toEqual([]);
    await pass(6);
    expect(client.ends).toEqual(['idle timeout']);
  });
});

describe('a protocol violation closes the connection without a response', () => {
  const written = (write: (frames: FrameWriter) => void): Buffer => {
    const frames = new FrameWriter();
    write(frames);
    return Buffer.concat(frames.take());
  };
  const hello = (said: object) =>
    written((frames) => frames.frame(KIND.hello, Buffer.from(JSON.stringify(said))));

  /** Creates a server and a raw socket connected to it. */
  function rawClient(service: Service = { request: () => undefined }): { socket: PipeEnd; far: End } {
    const [socket, far] = PipeEnd.pair();
    const admit = (peer: Hello) => {
      if (peer.to === 'nobody') throw new Error('not me');
      return service;
    };
    const accepting = end(far, { admit });
    accepting.connection.start(far);
    return { socket, far: accepting };
  }

  test.each([
    ['HTTP', Buffer.from('GET / HTTP/1.1\r\n\r\n')],
    ['a request before the hello', written((frames) => frames.head(1, true, 0, '', '', 0))],
    ['a hello that is not JSON', written((frames) => frames.frame(KIND.hello, Buffer.from('{')))],
    ['a hello that is not an object', hello([])],
    ['an unknown service', hello({ ...HELLO, service: 'x' })],
    ['a hello for another node', hello({ ...HELLO, to: 'nobody' })],
  ])('%s', async (_label, bytes) => {
    const { socket, far } = rawClient();
    socket.write(bytes);
    await settle();
    expect(far.ends).toHaveLength(1);
    expect(far.socket.writes).toBe(0);
    expect(socket.destroyed).toBe(true);
  });

  test('handshake timeout', () => {
    const { far } = rawClient();
    env.clock.advance(1001);
    expect(far.ends).toEqual(['i/o timeout']);
  });

  test.each<[string, (frames: FrameWriter) => void]>([
    ['an unknown kind', (frames) => frames.frame(77)],
    ['a second hello', (frames) => frames.frame(KIND.hello)],
    ['a response', (frames) => frames.head(1, true, 200, '', '', 0)],
    ['a pong', (frames) => frames.frame(KIND.pong)],
    ['a message without a handler', (frames) => frames.frame(KIND.message)],
    [
      'a request twice',
      (frames) => {
        frames.head(1, true, 0, '', '', 0);
        frames.head(1, true, 0, '', '', 0);
      },
    ],
    [
      'a window beyond all bounds',
      (frames) => {
        frames.head(1, true, 0, '', '', 0);
        frames.number(KIND.window, 1, 2 ** 32 - 1);
      },
    ],
    [
      'more data than the window allows',
      (frames) => {
        frames.head(1, false, 0, '', '', 0);
        for (let bytes = 0; bytes <= WINDOW_BYTES; bytes += 65_536)
          frames.data(1, false, Buffer.alloc(65_536));
      },
    ],
  ])('%s', async (_label, write) => {
    const { socket, far } = rawClient();
    socket.write(hello(HELLO));
    socket.write(written(write));
    await settle();
    expect(far.ends).toHaveLength(1);
  });

  test.each<[string, (frames: FrameWriter, stream: number) => void]>([
    ['data before the response head', (frames, stream) => frames.data(stream, true, Buffer.alloc(1))],
    ['an invalid status', (frames, stream) => frames.head(stream, true, 99, '', '', 0)],
    ['a 100 response that ends the stream', (frames, stream) => frames.head(stream, true, 100, '', '', 0)],
    [
      'two responses',
      (frames, stream) => {
        frames.head(stream, false, 200, '', '', 0);
        frames.head(stream, false, 200, '', '', 0);
      },
    ],
    ['a ping', (frames) => frames.frame(KIND.ping)],
  ])('at the client: %s', async (_label, write) => {
    const [near, far] = PipeEnd.pair();
    const client = end(near, {});
    client.connection.start(near);
    far.on('data', () => undefined);
    far.write(hello(HELLO));
    let id = 0;
    const response = new Promise<WireError | undefined>((closed) => {
      id = client.connection.request('', Buffer.alloc(0), { closed }).id;
    });
    await settle();
    far.write(written((frames) => write(frames, id)));
    expect((await response)?.kind).toBe('broken');
    expect(client.ends).toHaveLength(1);
  });

  test('random and corrupted bytes cause no other failure', async () => {
    const good = Buffer.concat([
      hello(HELLO),
      written((frames) => {
        frames.head(1, false, 0, 'head', 'body', 4);
        frames.data(1, true, Buffer.from('more'));
        frames.number(KIND.window, 1, 5);
        frames.number(KIND.reset, 1, RESET.cancelled);
        frames.frame(KIND.ping);
      }),
    ]);
    for (let round = 0; round < 1000; round++) {
      const { socket } = rawClient(echo);
      const bytes = Buffer.from(good);
      for (let n = 0; n < round % 5; n++)
        bytes[Math.floor(env.random.next() * bytes.length)] = Math.floor(env.random.next() * 256);
      if (round % 2 === 0) socket.write(bytes);
      else socket.write(Buffer.concat([hello(HELLO), Buffer.from(env.random.bytes(60))]));
    }
    await settle();
  });
});

test('only eight unread responses at a time fill a wide window', async () => {
  const [windowBytes, body] = [4 * WINDOW_BYTES, Buffer.alloc(8 * WINDOW_BYTES)];
  const [{ connection }] = pair({ request: (stream) => stream.send(200, '', body) }, { windowBytes });
  for (let round = 0; round < 2; round++) {
    const streams = Array.from({ length: 12 }, () =>
      connection.request('', Buffer.alloc(0), { closed() {} }),
    );
    await pass(5);
    expect(streams.filter(({ movedBytes }) => movedBytes > WINDOW_BYTES)).toHaveLength(8);
    for (const stream of streams) stream.cancel();
  }
});

test('the server side reads a burst of requests in batches, and ends them in batches when it closes', async () => {
  const [started, ended] = [turnCounter(), turnCounter()];
  const [client, server] = pair({
    request(stream, head) {
      started.add(head);
      stream.listener = { closed: () => ended.add(head) };
    },
  });
  await settle();
  const heads = Array.from({ length: 3000 }, (_, i) => `${i}`);
  for (const head of heads) {
    client.connection.request(head, Buffer.alloc(0), { closed: () => undefined });
    if (client.connection.unsentRequests === 16) client.connection.flush();
  }
  await settle();
  server.connection.close();
  await settle();
  expect([started.items, ended.items]).toEqual([heads, heads]);
  expect(Math.max(started.maxPerTurn, ended.maxPerTurn)).toBeLessThanOrEqual(512);
});
