import { request as httpRequest } from 'node:http';
import type { Duplex } from 'node:stream';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { CallerTable } from '../../shared/callers/caller-table.ts';
import { IGNORED, LOOKUP_HEADER } from '../../shared/consumers/header.ts';
import { realEnv } from '../../shared/env.ts';
import { collect } from '../../shared/http/body.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { Connection } from '../../shared/wire/connection.ts';
import { FrameWriter, KIND, MAX_BODY_BYTES, WINDOW_BYTES } from '../../shared/wire/frames.ts';
import { headText, UPGRADE_PATH, UPGRADE_PROTOCOL } from '../../shared/wire/http.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import { send, startTestServer, type TestServer } from './testing/test-server.ts';

interface ReceivedResponse {
  readonly status: number;
  readonly head: string;
  readonly body: string;
}

/** A gateway's end of a connection. */
class Peer {
  isClosed = false;
  readonly connection = new Connection({
    clock: realEnv.clock,
    hello: { service: 'http' },
    helloLimitMs: 5000,
    closed: () => {
      this.isClosed = true;
    },
  });
  readonly #socket: Duplex;

  constructor(socket: Duplex, firstBytes: Buffer) {
    this.#socket = socket;
    socket.unshift(firstBytes);
    this.connection.start(socket);
  }

  /** @param writeBody writes the body if it is not sent with the head */
  ask(
    parts: readonly string[],
    body: Uint8Array = Buffer.alloc(0),
    writeBody?: (stream: Stream) => void,
  ): Promise<ReceivedResponse> {
    return new Promise((resolve, reject) => {
      const stream = this.connection.request(
        headText(parts),
        body,
        {
          answered: (status, head, response) =>
            void collect(response, 2 ** 30).then((bytes) => {
              resolve({ status, head, body: Buffer.from(bytes as Uint8Array).toString() });
            }, reject),
          closed: (error) => {
            if (error !== undefined) reject(error);
          },
        },
        writeBody === undefined,
      );
      writeBody?.(stream);
    });
  }

  get(target: string, headers: readonly string[] = []): Promise<ReceivedResponse> {
    return this.ask(['GET', target, ...headers]);
  }

  say(write: (frames: FrameWriter) => void): void {
    const frames = new FrameWriter();
    write(frames);
    this.#socket.write(Buffer.concat(frames.take()));
  }

  close(): void {
    this.connection.close();
  }
}

function connect(server: TestServer, protocol = UPGRADE_PROTOCOL): Promise<Peer | number> {
  const { hostname, port } = new URL(server.url);
  return new Promise((resolve, reject) => {
    const headers = { Connection: 'Upgrade', Upgrade: protocol };
    const outgoing = httpRequest({ host: hostname, port, path: UPGRADE_PATH, agent: false, headers });
    outgoing.on('upgrade', (_response, socket, head) => resolve(new Peer(socket, head)));
    outgoing.on('response', (response) => {
      response.resume();
      resolve(response.statusCode ?? 0);
    });
    outgoing.on('error', reject);
    outgoing.end();
  });
}

let server: TestServer;
let peer: Peer;

beforeEach(async () => {
  server = await startTestServer();
  const connected = await connect(server);
  if (typeof connected === 'number') throw new Error(`refused with ${connected}`);
  peer = connected;
});

afterEach(async () => {
  peer.close();
  await server.server.close(0);
});

describe('the upgrade', () => {
  test('is refused for another version, a plain request and a blocked path', async () => {
    expect(await connect(server, 'proconsul/2')).toBe(426);
    expect((await send(server, 'GET', UPGRADE_PATH)).status).toBe(426);
    const blocked = await startTestServer({ blockEndpoints: ['/v1/internal'] });
    expect(await connect(blocked)).toBe(403);
    await blocked.server.close();
  });

  test('to another protocol is ignored, as in Go', async () => {
    server.backend.stub('Status.Leader', () => '10.0.0.1:8300');
    const headers = { Connection: 'Upgrade', Upgrade: 'websocket' };
    expect((await send(server, 'GET', '/v1/status/leader', { headers })).status).toBe(200);
  });
});

describe('requests', () => {
  test('get the same responses as over HTTP', async () => {
    server.backend.stub('KVS.Get', ({ key }: { key: string }) => [{ Key: key, Value: 'dg==' }]);
    const response = await peer.get('/v1/kv/a%2Fb?pretty', ['X-Consul-Token', 'secret']);
    expect(server.backend.calls[0]?.options).toMatchObject({ token: 'secret' });
    const byHttp = await send(server, 'GET', '/v1/kv/a%2Fb?pretty');
    expect(response.body).toBe(byHttp.text);
    expect(await peer.get('/v1/kv//x')).toMatchObject({ status: 301 });
    expect(await peer.get('/v1/nowhere')).toMatchObject({ status: 404 });
    expect(await peer.get('/v1/kv/%zz')).toMatchObject({ status: 400, body: '400 Bad Request' });
    expect(await peer.ask(['PATCH', '/v1/kv/a'])).toMatchObject({
      status: 405,
      body: 'method PATCH not allowed',
    });
    const head = await peer.ask(['HEAD', '/v1/kv/a']);
    expect([head.body, head.head]).toEqual(['', expect.stringContaining('Content-Length\n')]);
  });

  test('complete out of order', async () => {
    const release: (() => void)[] = [];
    server.backend.stub('KVS.Get', ({ key }: { key: string }) =>
      key === 'slow' ? new Promise((resolve) => release.push(() => resolve([]))) : [],
    );
    let isDone = false;
    const slow = peer.get('/v1/kv/slow').finally(() => {
      isDone = true;
    });
    expect((await peer.get('/v1/kv/quick')).status).toBe(404);
    expect(isDone).toBe(false);
    for (const go of release) go();
    expect((await slow).status).toBe(404);
  });

  test('carry buffered or streamed bodies', async () => {
    const seen: number[] = [];
    server.backend.stub('KVS.Apply', ({ value }: { value: Uint8Array }) => {
      seen.push(value.length);
      return true;
    });
    const whole = await peer.ask(['PUT', '/v1/kv/a', 'Content-Length', '3'], Buffer.from('abc'));
    expect(whole.body).toBe('true');
    const long = Buffer.alloc(MAX_BODY_BYTES + 1);
    const chunked = ['PUT', '/v1/kv/b', 'Transfer-Encoding', 'chunked'];
    expect((await peer.ask(chunked, long)).body).toBe('true');
    const pieces = peer.ask(chunked, Buffer.from('abc'), (stream) => {
      for (let i = 0; i < 6; i++) stream.write(Buffer.alloc(WINDOW_BYTES / 4));
      stream.end();
    });
    expect((await pieces).body).toBe('true');
    expect(seen).toEqual([3, MAX_BODY_BYTES + 1, 3 + 1.5 * WINDOW_BYTES]);
  });

  test('over the limit are refused, and the rest of their body is stopped', async () => {
    const tooLong = ['PUT', '/v1/kv/a', 'Content-Length', String(2 ** 30)];
    let stream: Stream | undefined;
    const response = await peer.ask(tooLong, Buffer.alloc(0), (opened) => {
      stream = opened;
    });
    expect(response.status).toBe(413);
    expect(stream?.write(Buffer.alloc(1))).toBe(false);
  });

  test('apply backpressure to long responses', async () => {
    server.backend.stub('Catalog.ListServices', () => ({ long: ['x'.repeat(3 * WINDOW_BYTES)] }));
    const services = peer.get('/v1/catalog/services');
    // Other requests are not blocked.
    expect((await peer.get('/v1/nowhere')).status).toBe(404);
    const { body, head } = await services;
    expect(body.length).toBe(Number(/Content-Length\n(\d+)/.exec(head)?.[1]));
  });

  test('abort their blocking query when cancelled', async () => {
    let reason: unknown;
    server.backend.stub('KVS.Get', (_args, { signal }) => {
      return new Promise((_resolve, reject) => {
        signal?.addEventListener('abort', () => {
          reason = signal.reason;
          reject(signal.reason);
        });
      });
    });
    const nobody = { closed: () => undefined };
    const wait = peer.connection.request(headText(['GET', '/v1/kv/a?index=5']), Buffer.alloc(0), nobody);
    await eventually(() => server.backend.calls.length === 1);
    wait.cancel();
    await eventually(() => reason !== undefined);
  });
});

describe("a protocol violation closes only that peer's connection", () => {
  test.each<[string, (frames: FrameWriter) => void]>([
    ['a request without a target', (frames) => frames.head(1, true, 0, 'GET', '', 0)],
    ['a header without a value', (frames) => frames.head(1, true, 0, 'GET\n/\nAccept', '', 0)],
    ['a message', (frames) => frames.frame(KIND.message)],
  ])('%s', async (_label, write) => {
    peer.say(write);
    await eventually(() => peer.isClosed);
    expect((await send(server, 'GET', '/v1/nowhere')).status).toBe(404);
  });
});

describe('agent shutdown', () => {
  test('finishes in-flight requests and rejects new ones', async () => {
    let finish: () => void = () => undefined;
    server.backend.stub('KVS.Get', () => new Promise((resolve) => (finish = () => resolve([]))));
    const last = peer.get('/v1/kv/a');
    await eventually(() => server.backend.calls.length === 1);
    const closed = server.server.close(60_000);
    await expect(peer.get('/v1/kv/b')).rejects.toMatchObject({ kind: 'not-sent' });
    finish();
    expect((await last).status).toBe(404);
    await closed;
    await eventually(() => peer.isClosed);
  });

  test('responds to pending blocking queries', async () => {
    server.backend.stub('KVS.Get', (_args, { signal }) => {
      return new Promise((_resolve, reject) =>
        signal?.addEventListener('abort', () => reject(signal.reason)),
      );
    });
    const wait = peer.get('/v1/kv/a?index=5');
    await eventually(() => server.backend.calls.length === 1);
    const closed = server.server.close(60_000);
    expect(await wait).toMatchObject({ status: 503, body: 'Agent is shutting down' });
    await closed;
  });
});

test("an agent shortens some of a direct caller's many long waits, but none of a gateway's", async () => {
  const waitMs = 120_000;
  const callerTable = new CallerTable(simulatedEnv(1).clock);
  const agent = await startTestServer({ maxConnectionsPerClient: 1000 }, { callerTable });
  const gateway = await connect(agent);
  onTestFinished(async () => {
    gateway.close();
    const closed = agent.server.close(0);
    await agent.env.clock.advanceAsync(1000);
    await closed;
  });
  const { promise: result, resolve } = Promise.withResolvers();
  agent.backend.stub('KVS.Get', () => result);
  for (let i = 0; i < 1400; i++) callerTable.waitEnds.plan(0, waitMs, `other ${i}`, 1);
  const responses = [];
  const waitsOf = async (count, get) => {
    const from = responses.length;
    for (let i = 0; i < count; i++) responses.push(get(`/v1/kv/${from + i}?index=7&wait=${waitMs}ms`));
    await eventually(() => agent.backend.calls.length === responses.length);
    return agent.backend.calls.slice(from).map(({ options }) => options.waitMs);
  };

  const direct = await waitsOf(400, (path) => send(agent, 'GET', path));
  expect(direct.filter((ms) => ms < waitMs).length).toBeGreaterThan(100);
  expect(direct.filter((ms) => ms === waitMs).length).toBeGreaterThanOrEqual(200);
  expect(Math.min(...direct)).toBeGreaterThanOrEqual(waitMs / 2);
  // These have the same token and address as the direct ones.
  const multiplexed = await waitsOf(20, (path) => gateway.get(path));
  const overHttp = await waitsOf(20, (path) =>
    send(agent, 'GET', path, { headers: { [LOOKUP_HEADER]: IGNORED } }),
  );
  expect([...multiplexed, ...overHttp]).toEqual(Array(40).fill(waitMs));

  resolve([{ Key: 'a', Value: '' }]);
  expect((await Promise.all(responses)).filter(({ status }) => status !== 200)).toEqual([]);
});
