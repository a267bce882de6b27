import { describe, expect, test } from 'vitest';
import { TURN_BATCH } from '../../shared/async/burst-pacer.ts';
import { Cancellation } from '../../shared/async/cancellation.ts';
import { textHash } from '../../shared/collections/text-hash.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { EMPTY, headerOf, type UpstreamResponse } from '../http/message.ts';
import { type Dispatch, internalRead, type PoolRequest } from '../upstream/request.ts';
import { BATCH_SIZE, createCoalescer } from './coalesce.ts';

const settle = async () => {
  for (let i = 0; i < 20; i++) await undefined;
};

function sharing(dispatch: Dispatch, changes: { maxUpstreamWaitMs?: number } = {}) {
  const { clock } = simulatedEnv(1);
  let shared = 0;
  const { layer, completeBlockingQueries } = createCoalescer({
    maxUpstreamWaitMs: 0,
    blockingCapacity: () => 128,
    clock,
    onShared: (_by, callers) => {
      shared += callers;
    },
    ...changes,
  });
  return { clock, read: layer(dispatch), completeBlockingQueries, shared: () => shared };
}

describe('reads', () => {
  const buffered = (text: string): UpstreamResponse => ({
    status: 200,
    headers: [],
    body: new TextEncoder().encode(text),
  });
  const textOf = async (response: Promise<UpstreamResponse>) =>
    new Response((await response).body as BodyInit).text();

  /** An upstream whose requests the test completes manually. */
  function setUp() {
    const open: {
      finish(response: UpstreamResponse): void;
      fail(error: Error): void;
      cancel: Cancellation;
    }[] = [];
    const dispatch: Dispatch = ({ cancel }) =>
      new Promise<UpstreamResponse>((resolve, reject) => {
        open.push({ finish: resolve, fail: reject, cancel });
        cancel.add(() => reject(new Error('cancelled')));
      });
    const { read, shared } = sharing(dispatch);
    const readKey = (key = 'k', cancel?: Cancellation) => read(internalRead(`/v1/kv/${key}`, [], cancel));
    return { read: readKey, open, shared };
  }

  test('a caller never shares a request that started before it arrived', async () => {
    const { read, open, shared } = setUp();
    const first = read();
    const late = [read(), read(), read()];
    expect(open.length).toBe(1);
    open[0]?.finish(buffered('before'));
    expect(await textOf(first)).toBe('before');
    await settle();
    expect(open.length).toBe(2);
    const later = read();
    open[1]?.finish(buffered('after'));
    expect(await Promise.all(late.map(textOf))).toEqual(['after', 'after', 'after']);
    await settle();
    open[2]?.finish(buffered('third'));
    expect(await textOf(later)).toBe('third');
    expect(shared()).toBe(2);
  });

  test('reads whose URLs have the same hash get their own responses', async () => {
    const [a, b] = ['/v1/kv/5ywy', '/v1/kv/fba7'];
    expect(textHash(a)).toBe(textHash(b));
    const { read, shared } = sharing(async ({ target }) => buffered(target));
    const targets = [a, b, a, b, a, b];
    expect(await Promise.all(targets.map((target) => textOf(read(internalRead(target, [])))))).toEqual(
      targets,
    );
    expect(shared()).toBeGreaterThan(0);
  });

  test('concurrent reads of one URL are shared only within each token', async () => {
    const { read, shared } = sharing(async ({ headers }) => buffered(headers[1] ?? ''));
    const tokens = ['a', 'b', '', 'b', 'a', '', '', 'a', 'b'];
    const reads = tokens.map((token) =>
      read(internalRead('/v1/kv/k', token ? ['X-Consul-Token', token] : [])),
    );
    expect(await Promise.all(reads.map(textOf))).toEqual(tokens);
    expect(shared()).toBe(3);
  });

  test('keys are independent, and an idle key starts at once', async () => {
    const { read, open } = setUp();
    void read();
    void read('other');
    expect(open.length).toBe(2);
    open[0]?.finish(buffered('x'));
    await settle();
    void read();
    expect(open.length).toBe(3);
  });

  test('an error reaches every coalesced caller and does not affect the next request', async () => {
    const { read, open } = setUp();
    const first = read();
    const late = [read(), read()];
    open[0]?.fail(new Error('one'));
    await expect(first).rejects.toThrow('one');
    await settle();
    const next = read();
    open[1]?.fail(new Error('two'));
    for (const each of late) await expect(each).rejects.toThrow('two');
    await settle();
    open[2]?.finish(buffered('fine'));
    expect(await textOf(next)).toBe('fine');
  });

  test('a shared request is cancelled only when its last caller disconnects', async () => {
    const { read, open } = setUp();
    void read();
    const [a, b] = [new Cancellation(), new Cancellation()];
    const left = [read('k', a), read('k', b)];
    open[0]?.finish(buffered('x'));
    await settle();
    a.cancel();
    await expect(left[0]).rejects.toThrow();
    expect(open[1]?.cancel.isCancelled).toBe(false);
    b.cancel();
    await expect(left[1]).rejects.toThrow();
    expect(open[1]?.cancel.isCancelled).toBe(true);
  });

  test('queued callers are served after the in-flight request is cancelled', async () => {
    const { read, open } = setUp();
    const cancel = new Cancellation();
    const left = read('k', cancel);
    const late = read();
    cancel.cancel();
    await expect(left).rejects.toThrow();
    await settle();
    open[1]?.finish(buffered('fine'));
    expect(await textOf(late)).toBe('fine');
  });

  /** Two callers share a request whose response is streamed. */
  async function streamedToTwo(body) {
    const { read, open } = setUp();
    void read();
    const late = [read(), read()];
    open[0]?.finish(buffered('x'));
    await settle();
    open[1]?.finish({ status: 200, headers: [], body: ReadableStream.from(body) });
    return { late, open };
  }

  test('the callers of a streamed response share one copy of it', async () => {
    const { late, open } = await streamedToTwo([Buffer.from('str'), Buffer.from('eamed')]);
    const [a, b] = await Promise.all(late);
    expect([a.body === b.body, await textOf(a), open.length]).toEqual([true, 'streamed', 2]);
  });

  test('a stream that is too long to share goes to one caller, and the others send their own requests', async () => {
    const { late, open } = await streamedToTwo(Array(40).fill(Buffer.alloc(2 ** 20, 'a')));
    await eventually(() => open.length === 3);
    open[2]?.finish(buffered('own'));
    expect((await Promise.all(late.map(textOf))).map(({ length }) => length)).toEqual([40 * 2 ** 20, 3]);
  });

  test('if a shared stream breaks off, all callers send their own requests', async () => {
    const { late, open } = await streamedToTwo(
      (async function* () {
        yield Buffer.from('str');
        throw new Error('broken');
      })(),
    );
    await eventually(() => open.length === 4);
    for (const { finish } of open.slice(2)) finish(buffered('own'));
    expect(await Promise.all(late.map(textOf))).toEqual(['own', 'own']);
  });
});

const SEEN = '5';
const indexOf = (response: UpstreamResponse) => headerOf(response.headers, 'x-consul-index');
const at = (index: string, status = 200): UpstreamResponse => ({
  status,
  headers: ['X-Consul-Index', index],
  body: EMPTY,
});

describe('watchers', () => {
  /** A fake agent that completes blocking queries on timeout or when the index changes. */
  function setUp() {
    const waits: number[] = [];
    const wakers = new Set<() => void>();
    /** In-flight upstream blocking queries. */
    const waiting = new Set<() => void>();
    let index = SEEN;
    const dispatch: Dispatch = ({ kind, cancel }) => {
      const waitMs = kind.blocking?.waitMs ?? 0;
      waits.push(Math.round(waitMs));
      return new Promise<UpstreamResponse>((resolve, reject) => {
        const reply = () => {
          waiting.delete(reply);
          resolve(at(index));
        };
        if (index !== SEEN) return reply();
        wakers.add(reply);
        waiting.add(reply);
        clock.setTimer(waitMs, reply);
        cancel.add(() => {
          waiting.delete(reply);
          reject(new Error('cancelled'));
        });
      });
    };
    const { clock, read, shared } = sharing(dispatch);
    const watch = (waitMs: number, cancel?: Cancellation) => {
      const startMs = clock.monotonicMs();
      return read(internalRead(`/v1/kv/k?index=${SEEN}&wait=${waitMs}ms`, [], cancel)).then((response) => ({
        index: indexOf(response),
        tookMs: Math.round(clock.monotonicMs() - startMs),
      }));
    };
    const change = (to: string) => {
      index = to;
      for (const wake of [...wakers]) wake();
    };
    return { clock, waits, watch, change, shared, waiting: () => waiting.size };
  }

  test('a change costs two upstream requests for any number of watchers', async () => {
    const { clock, waits, watch, change, shared } = setUp();
    const all = Array.from({ length: 500 }, () => watch(60_000));
    await clock.advanceAsync(1000);
    expect(waits).toEqual([60_000]);
    change('6');
    await clock.advanceAsync(1);
    expect(new Set((await Promise.all(all)).map(({ index }) => index))).toEqual(new Set(['6']));
    expect(waits.length).toBe(2);
    // Every caller but one per upstream request counts as coalesced.
    expect(shared()).toBe(498);
  });

  test('a watcher that arrives while a response is in flight gets a later response', async () => {
    const { clock, watch, change } = setUp();
    const early = watch(60_000);
    await clock.advanceAsync(10);
    change('6');
    const late = watch(60_000);
    change('7');
    expect((await early).index).toBe('6');
    expect((await late).index).toBe('7');
  });

  test('every watcher returns within its wait plus the 1/16 jitter', async () => {
    const { clock, waits, watch } = setUp();
    const responses: Promise<{ tookMs: number }>[] = [];
    for (let i = 0; i < 200; i++) {
      responses.push(watch(10_000));
      await clock.advanceAsync(50);
    }
    await clock.advanceAsync(20_000);
    for (const { tookMs } of await Promise.all(responses)) {
      expect(tookMs).toBeGreaterThanOrEqual(10_000);
      expect(tookMs).toBeLessThanOrEqual(10_626);
    }
    expect(waits.length).toBeLessThan(40);
  });

  test('a shorter wait replaces a longer one upstream, and both time out correctly', async () => {
    const { clock, waits, watch, waiting } = setUp();
    const long = watch(60_000);
    const short = Array.from({ length: 100 }, () => watch(1000));
    await clock.advanceAsync(10);
    expect([waits, waiting()]).toEqual([[60_000, 1000], 1]);
    await clock.advanceAsync(1100);
    for (const { tookMs } of await Promise.all(short)) expect(tookMs).toBeLessThanOrEqual(1063);
    expect(waiting()).toBe(1);
    await clock.advanceAsync(62_700);
    const { tookMs } = await long;
    expect(tookMs).toBeGreaterThanOrEqual(60_000);
    expect(tookMs).toBeLessThanOrEqual(63_750);
  });

  test('watchers with different waits share one upstream query and miss no change', async () => {
    const { clock, watch, change, waiting } = setUp();
    const responses: Promise<{ index: string | undefined; tookMs: number }>[] = [];
    for (let i = 0; i < 300; i++) {
      responses.push(watch(5000 + ((i * 7919) % 60_000)));
      await clock.advanceAsync(5);
      expect(waiting()).toBe(1);
    }
    change('6');
    await clock.advanceAsync(100);
    expect(new Set((await Promise.all(responses)).map(({ index }) => index))).toEqual(new Set(['6']));
  });

  test('20,000 callers are woken in batches that yield to the event loop', async () => {
    const { clock, waits, watch, change } = setUp();
    let woken = 0;
    const all = Array.from({ length: 20_000 }, () => watch(60_000).then(() => woken++));
    await clock.advanceAsync(10);
    const perTurn: number[] = [];
    const count = () => {
      perTurn.push(woken);
      if (woken < 20_000) clock.setTimer(0, count);
    };
    change('6');
    clock.setTimer(0, count);
    await clock.advanceAsync(10);
    await Promise.all(all);
    expect(waits.length).toBe(2);
    const steps = perTurn.map((n, i) => n - (perTurn[i - 1] ?? 0));
    expect(Math.max(...steps)).toBeLessThanOrEqual(2 * BATCH_SIZE);
  });

  test('the upstream query is cancelled with its last watcher', async () => {
    const { clock, waits, watch, waiting } = setUp();
    const cancels = [new Cancellation(), new Cancellation()];
    const watching = cancels.map((cancel) => watch(60_000, cancel));
    await clock.advanceAsync(10);
    for (const cancel of cancels) cancel.cancel();
    for (const each of watching) await expect(each).rejects.toThrow();
    await clock.advanceAsync(10);
    expect(waiting()).toBe(0);
    const again = watch(1000);
    expect(waits.at(-1)).toBe(1000);
    await clock.advanceAsync(1000);
    expect((await again).index).toBe(SEEN);
  });
});

describe("an agent's own limits", () => {
  /** An agent without changes, which applies `max_query_time` and `default_query_time`. */
  function setUp(maxMs: number, defaultMs = maxMs) {
    const { clock, read } = sharing(({ kind, target }) => {
      const waitMs = Math.min(maxMs, target.includes('wait=') ? kind.blocking.waitMs : defaultMs);
      const response = { ...at(SEEN), startedMs: clock.monotonicMs() };
      return new Promise((resolve) => clock.setTimer(waitMs + 2, () => resolve(response)));
    });
    /** Repeats a query. @returns the growing list of its durations */
    const loop = (query: string): number[] => {
      const durationsMs: number[] = [];
      const next = async () => {
        const arrivedMs = clock.monotonicMs();
        const { startedMs } = await read(internalRead(`/v1/kv/k?${query}`, []));
        expect(startedMs).toBeGreaterThanOrEqual(arrivedMs);
        durationsMs.push(clock.monotonicMs() - arrivedMs);
        clock.setTimer(1, next);
      };
      void next();
      return durationsMs;
    };
    return { clock, read, loop };
  }

  /** Only a loop's first response may be early. */
  function expectWaits(durationsMs: number[], waitMs: number): void {
    expect(durationsMs.length).toBeGreaterThan(2);
    expect(Math.max(...durationsMs)).toBeLessThanOrEqual(waitMs + 10);
    expect(Math.min(...durationsMs.slice(1))).toBeGreaterThanOrEqual(waitMs - 10);
  }

  test.each([
    ['stale&index=5&wait=120s', 5000, 5000],
    ['stale&index=5&wait=120s', 90_000, 90_000],
    ['stale&index=99&wait=120s', 5000, 5000],
    ['max_stale=1s&index=5&wait=120s', 5000, 5000],
    ['index=5&wait=120s', 5000, 5000],
    ['stale&index=5', 600_000, 5000],
    ['index=5', 600_000, 200_000],
  ])('two watchers of ?%s, with a maximum of %i ms, wait %i ms', async (query, maxMs, waitMs) => {
    const { clock, loop } = setUp(maxMs, waitMs);
    const first = loop(query);
    await clock.advanceAsync(2000);
    const second = loop(query);
    await clock.advanceAsync(5 * waitMs);
    for (const each of [first, second]) expectWaits(each, waitMs);
  });

  test("stale watchers with different waits neither shorten nor extend each other's", async () => {
    const { clock, loop } = setUp(5000, 3000);
    const expected = { '&wait=120s': 5000, '&wait=60s': 5000, '&wait=1s': 1000, '': 3000 };
    const loops = [];
    for (const [wait, waitMs] of Object.entries(expected)) {
      loops.push([loop(`stale&index=5${wait}`), waitMs]);
      await clock.advanceAsync(700);
    }
    await clock.advanceAsync(30_000);
    for (const [durationsMs, waitMs] of loops) expectWaits(durationsMs, waitMs);
  });

  test('the wait does not start over when the first watcher disconnects', async () => {
    const { clock, read, loop } = setUp(5000);
    const cancel = new Cancellation();
    const first = read(internalRead('/v1/kv/k?stale&index=5&wait=120s', [], cancel));
    const second = loop('stale&index=5&wait=120s');
    await clock.advanceAsync(4000);
    cancel.cancel();
    await expect(first).rejects.toThrow();
    await clock.advanceAsync(20_000);
    expectWaits(second, 5000);
  });
});

test.each([
  [50, ['', '&wait=2m', '&wait=10m'], 50],
  [128, ['&wait=2m', '&wait=2m'], 128],
  [10, ['', '&wait=2m', '&wait=10m'], 16],
])('watchers of %i keys with the waits %j take %i of 128 blocking queries', async (keys, waits, expected) => {
  let open = 0;
  const { clock, read } = sharing(({ cancel }) => {
    open++;
    cancel.add(() => open--);
    return new Promise(() => undefined);
  });
  for (const wait of waits)
    for (let key = 0; key < keys; key++) void read(internalRead(`/v1/kv/${key}?stale&index=5${wait}`, []));
  await clock.advanceAsync(10);
  expect(open).toBe(expected);
});

test.each([
  ['stale&wait=120s', 2000, true, 1],
  ['stale&wait=120s', 5000, true, 2],
  ['stale&wait=120s', 2000, false, 2],
  ['stale&wait=10s', 100, true, 2],
  ['max_stale=1s&wait=120s', 2000, true, 2],
  ['wait=120s', 2000, true, 2],
])(
  'two watchers of ?%s, %i ms apart, with tokens checked at the end (%s) take %i requests',
  async (query, apartMs, isChecked, expected) => {
    let requests = 0;
    const { clock, read } = sharing(
      ({ kind }) => {
        requests++;
        return new Promise((resolve) => clock.setTimer(1.03 * kind.blocking.waitMs, () => resolve(at(SEEN))));
      },
      { authorizesAtEnd: () => isChecked },
    );
    const watch = async () => {
      const [request, startMs] = [internalRead(`/v1/kv/k?index=5&${query}`, []), clock.monotonicMs()];
      await read(request);
      expect(clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(request.kind.blocking.waitMs);
    };
    const first = watch();
    await clock.advanceAsync(apartMs);
    await Promise.all([first, watch(), clock.advanceAsync(140_000)]);
    expect(requests).toBe(expected);
  },
);

test('of two late watchers, only the one whose wait is over shares a timed-out response', async () => {
  const sentMs: number[] = [];
  const { clock, read } = sharing(
    ({ kind }) => {
      sentMs.push(clock.monotonicMs());
      return new Promise((resolve) => clock.setTimer(1.03 * kind.blocking.waitMs, () => resolve(at(SEEN))));
    },
    { authorizesAtEnd: () => true, blockingCapacity: () => 1 },
  );
  const watch = (wait: string) =>
    read(internalRead(`/v1/kv/k?index=5&stale&wait=${wait}`, [])).then(() => clock.monotonicMs());
  const first = watch('120s');
  await clock.advanceAsync(2000);
  const joinedMs = clock.monotonicMs();
  const [elapsed, longer] = [watch('121s'), watch('300s')];
  await clock.advanceAsync(400_000);
  expect(await elapsed).toBe(await first);
  expect(await longer).toBeGreaterThanOrEqual(joinedMs + 300_000);
  expect(sentMs.slice(1)).toEqual([await first]);
});

describe('the maximum upstream wait', () => {
  /** Each upstream request advances the simulated clock and returns the next scripted response. */
  function scripted(
    maxUpstreamWaitMs: number,
    responses: readonly UpstreamResponse[],
    takesMs = maxUpstreamWaitMs,
  ) {
    const requested: string[] = [];
    const queue = [...responses];
    const dispatch: Dispatch = async ({ target }) => {
      requested.push(target);
      clock.advance(takesMs);
      return queue.shift() ?? at(SEEN);
    };
    const { clock, read } = sharing(dispatch, { maxUpstreamWaitMs });
    return { asked: requested, result: read(internalRead('/v1/kv/a?index=5&wait=1s', [])) };
  }

  test('leaves the query unchanged when set to 0', async () => {
    const { asked, result } = scripted(0, [at(SEEN)], 10);
    await result;
    expect(asked).toEqual(['/v1/kv/a?index=5&wait=1s']);
  });

  test("hides unchanged responses until the client's wait elapses", async () => {
    const { asked, result } = scripted(400, []);
    await result;
    expect(asked.map((target) => /wait=(.*)/.exec(target)?.[1])).toEqual(['400ms', '400ms', '200ms']);
  });

  test('returns on a higher index, a lower index or an error', async () => {
    for (const end of [at('8'), at('3'), at(SEEN, 500), at('9', 404)]) {
      const { asked, result } = scripted(100, [at(SEEN), at(SEEN, 404), end]);
      expect(await result).toBe(end);
      expect(asked.length).toBe(3);
    }
  });

  test('does not busy-loop against an agent that does not block', async () => {
    const { asked, result } = scripted(400, [], 5);
    await result;
    expect(asked.length).toBe(1);
  });
});

test('draining cancels each blocking query and resends it as a non-blocking read', async () => {
  const requested: string[] = [];
  const left: string[] = [];
  const dispatch = ({ target, kind, cancel }: PoolRequest): Promise<UpstreamResponse> => {
    requested.push(target);
    if (kind.blocking === undefined) return Promise.resolve(at('7'));
    return new Promise((_, reject) => {
      cancel.add(() => {
        left.push(target);
        reject(new Error('left'));
      });
    });
  };
  const { read, completeBlockingQueries } = sharing(dispatch);
  const route = (target: string) => read(internalRead(target, []));
  const waits = [
    route('/v1/kv/a?index=7&wait=5m&stale'),
    route('/v1/kv/a?index=7&wait=5m&stale'),
    route('/v1/agent/service/x?hash=abc&wait=1m'),
  ];
  expect(requested).toEqual(['/v1/kv/a?index=7&wait=5m&stale', '/v1/agent/service/x?hash=abc&wait=1m']);
  completeBlockingQueries();
  expect((await Promise.all(waits)).map(indexOf)).toEqual(['7', '7', '7']);
  expect(left).toHaveLength(2);
  expect(requested.slice(2).toSorted()).toEqual(['/v1/agent/service/x', '/v1/kv/a?stale']);
  await route('/v1/kv/b?%69ndex=7');
  expect(requested.at(-1)).toBe('/v1/kv/b');
});

test('a drain completes its blocking queries in batches', async () => {
  let resent = 0;
  const { clock, read, completeBlockingQueries } = sharing(({ kind }) => {
    if (kind.blocking === undefined) resent++;
    return new Promise(() => undefined);
  });
  for (let n = 0; n < 3 * BATCH_SIZE; n++) void read(internalRead(`/v1/kv/${n}?index=7`, []));
  completeBlockingQueries();
  await settle();
  expect(resent).toBe(TURN_BATCH);
  await clock.advanceAsync(20);
  expect(resent).toBe(3 * BATCH_SIZE);
});

test('a response that is delivered in batches is dated by its arrival', async () => {
  const upstream = Promise.withResolvers();
  const { clock, read } = sharing(() => upstream.promise);
  const all = Array.from({ length: 3 * BATCH_SIZE }, () => read(internalRead('/v1/kv/a', [])));
  const arrivedMs = clock.monotonicMs();
  upstream.resolve({ status: 200, headers: [], body: new Uint8Array() });
  await clock.advanceAsync(10);
  expect((await Promise.all(all)).at(-1).receivedMs).toBe(arrivedMs);
});
