import { describe, expect, test } from 'vitest';
import { listOf, text } from '../../shared/model/schema.ts';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import type { ReadOptions, ReadReply } from './backend.ts';
import { followable, readEndpoint } from './endpoint.ts';
import { preparedQueryExecute } from './endpoints.ts';
import { FollowedReads } from './followed-reads.ts';

const services = followable(readEndpoint('Test.Services', { name: text() }, listOf(text())));

/** A fake server whose blocking queries are resolved by the test. */
function fakeServer() {
  const pending: {
    args: unknown;
    options: ReadOptions;
    answer: (index: number, value: string[]) => void;
    fail: () => void;
  }[] = [];
  const read = <Args, Result>(_: unknown, args: Args, options: ReadOptions) =>
    new Promise<ReadReply<Result>>((resolve, reject) => {
      options.signal?.addEventListener('abort', () => reject(new Error('aborted')));
      pending.push({
        args,
        options,
        answer: (index, value) =>
          resolve({ meta: { index, knownLeader: true, lastContactMs: 0 }, value: value as Result }),
        fail: () => reject(new Error('connection lost')),
      });
    });
  const latest = () => {
    const call = pending.at(-1);
    if (call === undefined) throw new Error('nothing was asked');
    return call;
  };
  return { read, pending, latest };
}

function setUp(limit = 2, epochs = () => Number.NEGATIVE_INFINITY) {
  const env = simulatedEnv(1);
  const server = fakeServer();
  const reads = new FollowedReads(env, server.read, epochs, limit);
  const readOnce = (name: string) => reads.get(services, { name }, '')?.value;
  const readOften = (name: string) => [readOnce(name), readOnce(name), readOnce(name)];
  return { clock: env.clock, server, reads, ask: readOnce, askOften: readOften };
}

describe('a frequent read', () => {
  test('is refreshed by one blocking query and returns the same object between responses', async () => {
    const { clock, server, ask, askOften } = setUp();
    expect(askOften('web')).toEqual([undefined, undefined, undefined]);
    expect(server.pending).toHaveLength(1);
    server.latest().answer(5, ['a']);
    await clock.advanceAsync(0);
    const first = ask('web');
    expect(first).toEqual(['a']);
    expect(ask('web')).toBe(first);
    expect(server.pending).toHaveLength(2);
    expect(server.latest().options).toMatchObject({ minIndex: 5, consistency: 'stale' });
    server.latest().answer(5, ['a']);
    await clock.advanceAsync(1000);
    expect(ask('web')).toEqual(first);
    server.latest().answer(9, ['b']);
    await clock.advanceAsync(0);
    expect(ask('web')).toEqual(['b']);
  });

  test('bypasses the cache while its query fails, and then recovers', async () => {
    const { clock, server, ask, askOften } = setUp();
    askOften('web');
    server.latest().answer(5, ['a']);
    await clock.advanceAsync(0);
    server.latest().fail();
    await clock.advanceAsync(0);
    expect(ask('web')).toBeUndefined();
    await clock.advanceAsync(1000);
    expect(server.latest().options.minIndex).toBe(0);
    server.latest().answer(6, ['b']);
    await clock.advanceAsync(0);
    expect(ask('web')).toEqual(['b']);
  });

  test.each([
    ['is served after its token is revalidated', Number.NEGATIVE_INFINITY, false, ['a']],
    ['is not served if the revalidation rejects its token', Number.POSITIVE_INFINITY, false, undefined],
    ['is not served if its query fails during the revalidation', Number.NEGATIVE_INFINITY, true, undefined],
  ])('%s', async (_, epochStartMs, doesFail, expected) => {
    let epoch = Number.NEGATIVE_INFINITY;
    const { clock, server, reads, askOften } = setUp(2, () => epoch);
    askOften('web');
    server.latest().answer(5, ['a']);
    await clock.advanceAsync(0);
    const revalidation = Promise.withResolvers();
    epoch = revalidation.promise;
    const reply = reads.get(services, { name: 'web' }, '');
    if (doesFail) server.latest().fail();
    await clock.advanceAsync(0);
    revalidation.resolve(epochStartMs);
    expect((await reply)?.value).toEqual(expected);
  });

  test('is evicted when idle', async () => {
    const { clock, server, ask, askOften } = setUp();
    askOften('web');
    server.latest().answer(5, ['a']);
    await clock.advanceAsync(61_000);
    server.latest().answer(6, ['b']);
    await clock.advanceAsync(0);
    expect(ask('web')).toBeUndefined();
  });

  test('resets its index if that decreases', async () => {
    const { clock, server, askOften } = setUp();
    askOften('web');
    server.latest().answer(50, ['a']);
    await clock.advanceAsync(0);
    server.latest().answer(7, ['restored']);
    await clock.advanceAsync(0);
    expect(server.latest().options.minIndex).toBe(0);
  });
});

test('a read that is not declared followable is never cached', () => {
  const { server, reads } = setUp();
  for (let i = 0; i < 10; i++) expect(reads.get(preparedQueryExecute, { query: 'q' }, '')).toBeUndefined();
  expect(server.pending).toHaveLength(0);
});

test('an infrequent read is not cached', async () => {
  const { clock, server, ask } = setUp();
  for (let i = 0; i < 10; i++) {
    ask('web');
    await clock.advanceAsync(1500);
  }
  expect(server.pending).toHaveLength(0);
});

test('evicts the least recently used entry at the limit, and stop cancels all queries', async () => {
  const { clock, server, reads, ask, askOften } = setUp(2);
  for (const name of ['a', 'b', 'c']) {
    askOften(name);
    server.latest().answer(5, [name]);
    await clock.advanceAsync(0);
    ask('a');
  }
  const aborted = () =>
    server.pending.flatMap(({ args, options: { signal } }) =>
      signal === undefined ? [] : [[(args as { name: string }).name, signal.aborted]],
    );
  expect(aborted()).toEqual([
    ['a', false],
    ['b', true],
    ['c', false],
  ]);
  reads.stop();
  expect(aborted().every(([, isAborted]) => isAborted)).toBe(true);
});
