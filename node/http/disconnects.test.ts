/** Disconnects from every read in the operation table, at each moment at which it holds something. */

import { EventEmitter } from 'node:events';
import { afterAll, describe, expect, onTestFinished, test } from 'vitest';
import { silentLogger } from '../../shared/log.ts';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { TRUSTED } from '../acl/caller.ts';
import { AgentCache } from '../cache/agent-cache.ts';
import { signalOf } from '../rpc/backend.ts';
import { ChunkedBody } from '../rpc/chunked-body.ts';
import { BlockingQueryTracker } from './blocking-query-tracker.ts';
import { createDispatcher } from './dispatch.ts';
import { ROUTER } from './routes/table.ts';
import {
  DEFAULT_HTTP_CONFIG,
  FakeAgent,
  localService,
  NO_ACCESS_CONTROL,
  send,
  startTestServer,
} from './testing/test-server.ts';

const ID = '7a1e5c3b-90d2-4c55-8a6f-3d2b1c0e9f88';
const META = { index: 7, knownLeader: true, lastContactMs: 0 };
const VARIANTS = {
  index: 'index=1',
  recurse: 'recurse',
  keys: 'keys',
  peer: 'peer=other',
  filter: 'filter=A==1',
};
/** These always read through the agent cache, whose fetch belongs to no caller. */
const CACHED = /^\/v1\/agent\/connect\//;

const TARGETS = Object.values(OPERATIONS)
  .filter(({ method, path }) => method === 'GET' && path.startsWith('/v1/') && !CACHED.test(path))
  .flatMap(({ path, query }) => {
    const variants = Object.entries(VARIANTS).filter(([name]) => query.includes(name));
    return ['', ...variants.map(([, pair]) => `?${pair}`)].map((rest) => path.replace(/\{\w+\}/g, ID) + rest);
  });

/** The response to a client that reads nothing. */
class StalledResponse extends EventEmitter {
  destroyed = false;
  headersSent = false;
  writableFinished = false;
  writeHead = () => undefined;
  write = () => false;

  end(): void {
    this.#close('writableFinished');
  }

  destroy(): void {
    this.#close('destroyed');
  }

  #close(how: 'destroyed' | 'writableFinished'): void {
    if (this.destroyed || this.writableFinished) return;
    this[how] = true;
    this.emit('close');
  }
}

const turn = () => new Promise(setImmediate);

/** An agent whose token lookups and reads wait for the test. Every JSON body is an endless stream. */
function slowAgent() {
  const env = simulatedEnv(1);
  const [token, servers] = [Promise.withResolvers(), Promise.withResolvers()];
  const reads = [];
  const bodies = { opened: 0, cancelled: 0 };
  const agent = new FakeAgent();
  agent.setService(ID, localService(ID));
  const backend = {
    readLocal: () => undefined,
    read(_endpoint, _args, options) {
      reads.push(signalOf(options));
      return new Promise(() => undefined);
    },
    async readJson(_endpoint, _args, options) {
      reads.push(signalOf(options));
      await servers.promise;
      bodies.opened++;
      const chunk = crypto.getRandomValues(new Uint8Array(65_536));
      const body = new ChunkedBody(
        chunk,
        () => turn().then(() => chunk),
        1,
        () => bodies.cancelled++,
      );
      return { meta: META, body, isEmpty: false };
    },
  };
  const callers = () => token.promise.then(() => TRUSTED);
  const { dispatch } = createDispatcher(
    ROUTER,
    { ...NO_ACCESS_CONTROL, agent, backend, callers, env, log: silentLogger },
    { ...DEFAULT_HTTP_CONFIG, acl: { ...DEFAULT_HTTP_CONFIG.acl, enabled: true } },
    { waits: new BlockingQueryTracker(), cache: new AgentCache(env) },
  );
  return { agent, bodies, dispatch, reads, stages: [token, servers] };
}

describe.each([
  ['while its token is resolved', 0, 'identity'],
  ['while the servers work', 1, 'identity'],
  ['during the response', 2, 'identity'],
  ['during a compressed response', 2, 'gzip'],
])('a client that disconnects %s leaves nothing behind', (_, moment, encoding) => {
  let streamed = 0;
  afterAll(() => expect(streamed).toBeGreaterThan(50));

  test.each(TARGETS)('GET %s', async (url) => {
    const { agent, bodies, dispatch, reads, stages } = slowAgent();
    const response = new StalledResponse();
    const rawHeaders = ['Accept-Encoding', encoding, 'X-Consul-Token', ID];
    dispatch({ method: 'GET', url, rawHeaders, socket: {}, body: new Uint8Array(0) }, response);
    for (const [at, stage] of [...stages, undefined].entries()) {
      if (at === moment) response.destroy();
      stage?.resolve();
      await turn();
    }
    if (response.destroyed) expect(reads.filter((signal) => !signal?.aborted)).toEqual([]);
    if (encoding === 'gzip') await eventually(() => bodies.cancelled === bodies.opened);
    await turn();
    expect(bodies.cancelled).toBe(bodies.opened);
    expect([agent.eventWaiterCount, agent.watcherCount(ID)]).toEqual([0, 0]);
    expect(agent.journal.includes('monitor ended')).toBe(agent.journal.includes('monitor'));
    streamed += bodies.opened;
  });
});

test('the bodies of abandoned writes count until the writes end', { tags: ['long'] }, async () => {
  const body = Buffer.alloc(16 << 20);
  const server = await startTestServer({ kvMaxValueSize: body.length });
  const committed = Promise.withResolvers();
  onTestFinished(() => server.server.close(0));
  server.backend.stub('KVS.Apply', () => committed.promise);
  for (let sent = 1; sent <= 8; sent++) {
    const client = new AbortController();
    send(server, 'PUT', '/v1/kv/a', { body, signal: client.signal }).catch(() => undefined);
    await eventually(() => server.backend.calls.length === sent);
    client.abort();
  }
  server.backend.stub('KVS.Apply', () => true);
  const put = async (bytes: number) =>
    (await send(server, 'PUT', '/v1/kv/a', { body: body.subarray(0, bytes) })).status;
  const statuses = [await put(65_537), await put(100)];
  committed.resolve(true);
  expect([...statuses, await put(65_537)]).toEqual([503, 200, 200]);
});
