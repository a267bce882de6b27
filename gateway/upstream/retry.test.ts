import { beforeEach, describe, expect, test } from 'vitest';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { TokenBucket } from '../../shared/async/token-bucket.ts';
import { UNKNOWN_WRITE_SESSION } from '../../shared/http/request-id.ts';
import { MEMORY_EXHAUSTED } from '../../shared/load/ledger.ts';
import { silentLogger } from '../../shared/log.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { type Counters, createCounters } from '../counters.ts';
import { isBuffered, type UpstreamResponse } from '../http/message.ts';
import { kindOf, type RequestKind } from '../http/request-kind.ts';
import { parseSettings } from '../settings.ts';
import { overTransport, type Upstream } from './attempt.ts';
import { hedging } from './hedge.ts';
import { RecentLatencies } from './latencies.ts';
import { LEADER_PROBE_TARGET } from './leader-contact.ts';
import { NodePool } from './node-pool.ts';
import { PROBE_TARGET } from './outage.ts';
import { POOL_PATH } from './pool-listing.ts';
import { createPoolPoller } from './pool-poller.ts';
import { compose, type Dispatch, internalRead, type PoolRequest } from './request.ts';
import { retrying } from './retry.ts';
import { type Transport, UpstreamError, type UpstreamErrorKind, type UpstreamRequest } from './transport.ts';

type Script = (
  url: string,
  request: UpstreamRequest,
) => UpstreamResponse | UpstreamErrorKind | Promise<UpstreamResponse>;

const SERVERS = ['http://s1', 'http://s2', 'http://s3'];
const reply = (status: number, text = ''): UpstreamResponse => ({
  status,
  headers: [],
  body: new TextEncoder().encode(text),
});
const textOf = (response: UpstreamResponse) =>
  isBuffered(response) ? new TextDecoder().decode(response.body) : 'stream';
const NO_LEADER = reply(500, 'rpc error making call: No cluster leader');

let env: SimulatedEnv;
let pool: NodePool;
let counters: Counters;
let leader: string | undefined;
let script: Script;
let requested: string[];
let isLongRunning: boolean;

/** Polls report `leader`; all other requests follow the script. */
const transport: Transport = {
  send: async (url, request) => {
    if (request.target === PROBE_TARGET) return reply(200, '[]');
    const outcome = request.target === POOL_PATH ? listing() : script(url, request);
    if (request.target !== POOL_PATH) requested.push(url.slice(7));
    if (typeof outcome === 'string') throw new UpstreamError(outcome, `scripted ${outcome}`);
    return outcome;
  },
  forget: () => undefined,
  close: async () => undefined,
};

function listing(): UpstreamResponse {
  const agents = SERVERS.map((httpAddress) => ({
    node: httpAddress.slice(7),
    id: '',
    role: 'server',
    status: 'alive',
    httpAddress,
    isLeader: httpAddress === leader,
  }));
  return reply(200, JSON.stringify(agents));
}

async function setUp(maxWaits = '2'): Promise<Dispatch> {
  const { clock, random } = env;
  const seeds = SERVERS;
  const poller = createPoolPoller({
    token: '',
    pool,
    transport,
    seeds,
    pollMs: 1000,
    isLongRunning: true,
    clock,
    random,
    logger: silentLogger,
  });
  await poller.refresh();
  const upstream: Upstream = {
    pool,
    poller,
    counters,
    clock,
    random,
    latencies: new RecentLatencies(),
    budget: new TokenBucket({ burst: 500, perSecond: 50 }),
    transport,
    settings: parseSettings({ GATEWAY_NODES: SERVERS.join(','), GATEWAY_MAX_BLOCKING_QUERIES: maxWaits }),
    isLongRunning,
  };
  return retrying(compose(overTransport(upstream), hedging(upstream)), upstream);
}

const request = (
  kind: Partial<RequestKind> = {},
  { method = 'PUT', target = '/v1/kv/a', ...changes }: Partial<PoolRequest> = {},
): PoolRequest => ({
  ...internalRead(target, []),
  method,
  kind: { ...kindOf(method, target), replay: 'if-not-applied', ...kind },
  ...changes,
});

beforeEach(() => {
  env = simulatedEnv(7);
  pool = new NodePool(SERVERS, env.random);
  counters = createCounters();
  leader = 'http://s1';
  script = () => reply(200, 'true');
  requested = [];
  isLongRunning = true;
});

/** Runs simulated time until the promise is settled. */
async function runUntilSettled<T>(promise: Promise<T>): Promise<T> {
  let isSettled = false;
  const done = promise.finally(() => {
    isSettled = true;
  });
  done.catch(() => undefined);
  for (let i = 0; i < 5000 && !isSettled; i++) await env.clock.advanceAsync(10);
  return done;
}

describe('a write', () => {
  test('goes to the leader', async () => {
    const send = await setUp();
    expect(textOf(await send(request()))).toBe('true');
    expect(requested).toEqual(['s1']);
  });

  test('that was never sent is retried on another agent immediately', async () => {
    const send = await setUp();
    script = (url) => (url === 'http://s1' ? 'not-sent' : reply(200, 'true'));
    expect(textOf(await send(request()))).toBe('true');
    expect(requested.length).toBe(2);
    expect(counters.retries.get('not-sent')).toBe(1);
  });

  test('waits out a leader change', async () => {
    const send = await setUp();
    leader = undefined;
    const electedMs = env.clock.monotonicMs() + 3000;
    env.clock.setTimer(3000, () => {
      leader = 'http://s2';
    });
    script = (url) => (url === leader ? reply(200, 'true') : NO_LEADER);
    expect(textOf(await runUntilSettled(send(request())))).toBe('true');
    expect(requested.at(-1)).toBe('s2');
    expect(env.clock.monotonicMs() - electedMs).toBeLessThan(1000);
    expect(requested.length).toBeLessThan(30);
  });

  test("returns the agent's error if there is no leader by the deadline", async () => {
    const send = await setUp();
    script = () => NO_LEADER;
    const startMs = env.clock.monotonicMs();
    const response = await runUntilSettled(send(request()));
    expect([response.status, textOf(response)]).toEqual([500, 'rpc error making call: No cluster leader']);
    expect(env.clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(10_000);
  });

  test.each<[UpstreamErrorKind, number]>([
    ['broken', 502],
    ['timeout', 504],
  ])('that may have been applied (%s) is not retried', async (kind, status) => {
    const send = await setUp();
    script = () => kind;
    await expect(send(request())).rejects.toMatchObject({ status, applied: 'unknown' });
    expect(requested).toEqual(['s1']);
  });

  test('that is idempotent is retried', async () => {
    const send = await setUp();
    script = (url) => (url === 'http://s1' ? 'broken' : reply(200, 'true'));
    expect((await send(request({ replay: 'always' }))).status).toBe(200);
  });

  test('with a request ID is retried until it succeeds', async () => {
    const send = await setUp();
    const outcomes: (UpstreamResponse | UpstreamErrorKind)[] = [
      'broken',
      NO_LEADER,
      'timeout',
      reply(500, 'leadership lost while committing log'),
      reply(503, 'Agent is shutting down'),
    ];
    script = () => outcomes.shift() ?? reply(200, 'true');
    expect(textOf(await runUntilSettled(send(request({ replay: 'once' }))))).toBe('true');
  });

  test.each<[string, UpstreamResponse | UpstreamErrorKind, number]>([
    ['no agent is reachable', 'not-sent', 502],
    ['there is no leader', NO_LEADER, 502],
    ['retries time out', 'timeout', 504],
  ])('with a request ID has an unknown outcome after a broken attempt if %s', async (_, after, status) => {
    const send = await setUp();
    script = () => (requested.length === 0 ? 'broken' : after);
    await expect(runUntilSettled(send(request({ replay: 'once' })))).rejects.toMatchObject({
      status,
      applied: 'unknown',
    });
  });

  test('with a request ID that was never sent is reported as not applied', async () => {
    const send = await setUp();
    script = () => 'not-sent';
    const failure = { status: 503, applied: 'no' };
    await expect(runUntilSettled(send(request({ replay: 'once' })))).rejects.toMatchObject(failure);
    script = () => NO_LEADER;
    expect((await runUntilSettled(send(request({ replay: 'once' })))).status).toBe(500);
  });

  test('with a request ID has an unknown outcome if its session is evicted between attempts', async () => {
    const send = await setUp();
    const gone = reply(409, `rpc error making call: ${UNKNOWN_WRITE_SESSION}`);
    const once = () => runUntilSettled(send(request({ replay: 'once' }, { requestId: 'x.1.1' })));
    const outcomes: (UpstreamResponse | UpstreamErrorKind)[] = ['broken', gone];
    script = () => outcomes.shift() ?? reply(200, 'true');
    await expect(once()).rejects.toMatchObject({ status: 502, applied: 'unknown' });
    outcomes.push('not-sent', gone);
    expect(await once()).toBe(gone);
    outcomes.push('broken', reply(409, '{"Results": null}'));
    expect(textOf(await once())).toBe('{"Results": null}');
  });

  test('that fails validation is not retried', async () => {
    const send = await setUp();
    script = () => reply(500, 'Must provide node');
    expect(textOf(await send(request()))).toBe('Must provide node');
    expect(requested).toEqual(['s1']);
  });
});

describe('a read', () => {
  const read = (kind: Partial<RequestKind> = {}, changes: Partial<PoolRequest> = {}) =>
    request({ replay: 'always', prefer: { kind: 'any' }, ...kind }, { method: 'GET', ...changes });

  test('is retried on another agent after a connection error or timeout', async () => {
    for (const kind of ['broken', 'timeout', 'not-sent'] as const) {
      const send = await setUp();
      let first: string | undefined;
      script = (url) => {
        first ??= url;
        return url === first ? kind : reply(200, 'fine');
      };
      expect(textOf(await runUntilSettled(send(read())))).toBe('fine');
    }
  });

  test('gets 503 at the deadline if no agent is reachable', async () => {
    const send = await setUp();
    script = () => 'not-sent';
    await expect(runUntilSettled(send(read()))).rejects.toMatchObject({ status: 503, applied: 'no' });
    expect(requested.length).toBeGreaterThan(3);
    expect(requested.length).toBeLessThan(200);
  });

  test('has an attempt limit on Workers', async () => {
    isLongRunning = false;
    const send = await setUp();
    script = () => 'not-sent';
    await expect(runUntilSettled(send(read()))).rejects.toMatchObject({ status: 503 });
    expect(requested).toHaveLength(20);
  });

  test('to a specific agent is attempted once', async () => {
    const send = await setUp();
    script = () => 'not-sent';
    const only = read({ prefer: { kind: 'only', url: 'http://s2' } }, { retryForMs: 0 });
    await expect(send(only)).rejects.toMatchObject({ applied: 'no' });
    expect(requested).toEqual(['s2']);
  });

  test('is hedged when slow, cancelling the loser and ejecting the slow agent', async () => {
    const send = await setUp();
    let slow = '';
    let cancelled = 0;
    script = (url, { onStart }) =>
      new Promise((resolve, reject) => {
        const timer = env.clock.setTimer(url === slow ? 400 : 2, () => resolve(reply(200, url)));
        onStart?.((reason) => {
          timer.cancel();
          cancelled++;
          reject(reason);
        });
      });
    for (let i = 0; i < 100; i++) await runUntilSettled(send(read()));
    expect(counters.hedges.get('sent')).toBe(0);
    slow = 'http://s2';
    for (let i = 0; i < 1500; i++) await runUntilSettled(send(read()));
    const won = counters.hedges.get('won');
    expect(won).toBeGreaterThan(5);
    expect([counters.hedges.get('sent'), cancelled]).toEqual([won, won]);
    expect(counters.ejections.get('slow')).toBeGreaterThan(0);
    // Without ejection, a third of all reads would start at the slow agent.
    const before = counters.hedges.get('won');
    for (let i = 0; i < 300; i++) await runUntilSettled(send(read()));
    expect(counters.hedges.get('won') - before).toBeLessThan(60);
  });

  test('of the leader probe reaches the only server that responds', async () => {
    const send = await setUp();
    script = () => (new Set(requested).size < 2 ? new Promise(() => {}) : reply(200, '""'));
    let text = '';
    void send(read({}, { target: LEADER_PROBE_TARGET })).then((response) => (text = textOf(response)));
    await env.clock.advanceAsync(100);
    expect([text, new Set(requested).size]).toEqual(['""', 3]);
  });

  test('that requires the leader is never hedged', async () => {
    const send = await setUp();
    script = () => new Promise((resolve) => env.clock.setTimer(50, () => resolve(reply(200, 'fine'))));
    for (let i = 0; i < 80; i++) await runUntilSettled(send(read({ prefer: { kind: 'leader' } })));
    expect(requested.filter((url) => url !== 's1')).toEqual([]);
  });

  test('is cancelled when its caller disconnects', async () => {
    const send = await setUp();
    const cancel = new Cancellation();
    script = () => {
      cancel.cancel();
      return 'abandoned';
    };
    await expect(send(read({}, { cancel }))).rejects.toThrow();
    expect(requested.length).toBe(1);
  });
});

test('blocking queries are limited per agent, with an error when all are full', async () => {
  const send = await setUp();
  const finishers: (() => void)[] = [];
  script = () => new Promise((resolve) => finishers.push(() => resolve(reply(200, 'done'))));
  const wait = () => send(internalRead('/v1/kv/a?index=5', []));
  const waiting = Array.from({ length: 6 }, wait);
  expect(requested.toSorted()).toEqual(['s1', 's1', 's2', 's2', 's3', 's3']);
  await expect(wait()).rejects.toThrow('Too many blocking queries');
  for (const finish of finishers) finish();
  await Promise.all(waiting);
  void wait();
  expect(requested.length).toBe(7);
});

test('streams count toward the blocking query limit until they end', async () => {
  const send = await setUp();
  script = () => ({ status: 200, headers: [], body: new Response('line').body ?? new ReadableStream() });
  const response = await send({ ...internalRead('/v1/snapshot', []) });
  expect(pool.byName('s1')?.blockingQueries).toBe(1);
  expect(await new Response(response.body as ReadableStream<Uint8Array>).text()).toBe('line');
  expect(pool.byName('s1')?.blockingQueries).toBe(0);
});

test('a retried blocking query uses the remaining wait', async () => {
  const send = await setUp();
  const targets: string[] = [];
  script = async (_url, { target, timeoutMs }) => {
    targets.push(target);
    if (targets.length > 1) {
      expect(timeoutMs).toBeCloseTo(400 * (17 / 16) + 9000);
      return reply(200, 'done');
    }
    env.clock.advance(600);
    throw new UpstreamError('broken', 'gone');
  };
  expect(textOf(await runUntilSettled(send(internalRead('/v1/kv/a?index=7&wait=1s', []))))).toBe('done');
  expect(targets).toEqual(['/v1/kv/a?index=7&wait=1s', '/v1/kv/a?index=7&wait=400ms']);
});

describe('2,000 interrupted blocking queries', () => {
  /** @returns the time of each resend */
  async function interrupt(
    afterwards: Script,
    probed = Promise.resolve(reply(200)),
  ): Promise<{ send: Dispatch; resentMs: number[] }> {
    const send = await setUp('10000');
    const connection = Promise.withResolvers<UpstreamResponse>();
    script = () => connection.promise;
    for (let i = 0; i < 2000; i++) send(internalRead(`/v1/kv/${i}?index=5`, [])).catch(() => undefined);
    const resentMs: number[] = [];
    script = (url, sent) => {
      if (sent.isBlockingQuery) resentMs.push(env.clock.monotonicMs());
      return sent.target === LEADER_PROBE_TARGET ? probed : afterwards(url, sent);
    };
    leader = 'http://s2';
    connection.reject(new UpstreamError('broken', 'closed'));
    return { send, resentMs };
  }

  test('resume in small batches', async () => {
    const { resentMs } = await interrupt(() => reply(200));
    for (let i = 0; i < 100; i++) await env.clock.advanceAsync(10);
    expect(resentMs).toHaveLength(2000);
    for (const batch of Map.groupBy(resentMs, Math.round).values()) expect(batch.length).toBeLessThan(200);
  });

  test('do not pile up at a leader that reads them slowly', async () => {
    const caughtUp = Promise.withResolvers<UpstreamResponse>();
    const { resentMs } = await interrupt(() => reply(200), caughtUp.promise);
    pool.byName('s2').isLeader = true;
    pool.byName('s1').isLeader = false;
    for (let i = 0; i < 100; i++) await env.clock.advanceAsync(10);
    expect(resentMs.length).toBeLessThan(500);
    caughtUp.resolve(reply(200));
    for (let i = 0; i < 100; i++) await env.clock.advanceAsync(10);
    expect(resentMs).toHaveLength(2000);
  });

  test('cause no retry storm if they keep failing, and leave the budget to other requests', async () => {
    const outcomes = ['not-sent', reply(200)];
    const { send, resentMs } = await interrupt((_, sent) =>
      sent.isBlockingQuery ? NO_LEADER : outcomes.shift(),
    );
    for (let i = 0; i < 100; i++) await env.clock.advanceAsync(100);
    expect(resentMs.length).toBeLessThanOrEqual(3 * 2000 + 500 + 10 * 50);
    expect((await send(request())).status).toBe(200);
  });
});

test.each([
  ['a stale watch moves to a server with room', '?index=7&stale', 2, 200, 3],
  ['a stale watch tries each server once', '?index=7&stale', 9, 503, 3],
  ['a watch that only the leader can hold is not resent', '?index=7', 9, 503, 1],
])('at the memory limit, %s', async (_, query, refusals, status, attempts) => {
  const send = await setUp();
  script = () => (requested.length < refusals ? reply(503, MEMORY_EXHAUSTED) : reply(200));
  const response = await runUntilSettled(send(internalRead(`/v1/kv/a${query}`, [])));
  expect([response.status, requested.length, new Set(requested).size]).toEqual([status, attempts, attempts]);
});

describe('a request that agents drop', () => {
  const TRANSACTION = { method: 'PUT', target: '/v1/txn' };

  test.each([
    ['on Node.js', true, { replay: 'always', idempotency: 'read-only' }, 503, 'Check their logs'],
    ['on Workers', false, { replay: 'always', idempotency: 'read-only' }, 503, 'Check their logs'],
    ['with an idempotency key', true, { replay: 'once' }, 502, 'may or may not have been made'],
  ])('reaches only two of them %s', async (_, onNode, kind, status, advice) => {
    isLongRunning = onNode;
    const send = await setUp();
    script = () => 'broken';
    await expect(runUntilSettled(send(request(kind, TRANSACTION)))).rejects.toMatchObject({
      status,
      message: expect.stringContaining(advice),
    });
    expect(requested).toHaveLength(2);
  });

  test('goes on if they were known to be failing', async () => {
    const send = await setUp();
    for (const node of pool.nodes()) pool.note(node, 'broken', env.clock.monotonicMs());
    script = () => (requested.length < 2 ? 'broken' : reply(200, 'true'));
    expect(textOf(await runUntilSettled(send(request({ replay: 'always' }))))).toBe('true');
  });

  test('goes on if it is a blocking query that outlasts a rolling restart', async () => {
    const send = await setUp();
    let attempts = 0;
    script = async () => {
      if (++attempts === 3) return reply(200, 'changed');
      env.clock.advance(5000);
      throw new UpstreamError('broken', 'restarted');
    };
    const watch = internalRead('/v1/kv/a?index=5&wait=1m', []);
    expect(textOf(await runUntilSettled(send(watch)))).toBe('changed');
  });
});
