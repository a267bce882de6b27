import RedisMock from 'ioredis-mock';
import { describe, expect, test } from 'vitest';
import { createLogger, type LogRecord } from '../../shared/log.ts';
import {
  createEmbeddedState,
  createRedisBuckets,
  createRedisLink,
  createRedisState,
  type RedisClient,
} from './redis.ts';
import { createMemoryState } from './store.ts';

const bytes = (text: string) => new TextEncoder().encode(text);

describe('memory', () => {
  test('expires entries and evicts the least recently used', async () => {
    let nowMs = 0;
    const state = createMemoryState(10, () => nowMs);
    await state.set('a', bytes('aaaa'), 100);
    await state.set('b', bytes('bbbb'), 1000);
    await state.get('a');
    await state.set('c', bytes('cccc'), 1000);
    expect(await state.get('b')).toBeUndefined();
    expect(await state.get('a')).toEqual(bytes('aaaa'));
    nowMs = 100;
    expect(await state.get('a')).toBeUndefined();
    await state.set('huge', bytes('x'.repeat(11)), 100);
    expect(await state.get('huge')).toBeUndefined();
    expect(await state.get('c')).toEqual(bytes('cccc'));
  });
});

describe('Redis', () => {
  const records: LogRecord[] = [];
  const logger = createLogger('t', [{ wants: () => true, write: (record) => records.push(record) }], () => 0);

  test('shares bytes between gateways', async () => {
    const open = () =>
      createRedisState(
        createRedisLink(new RedisMock(), logger),
        createMemoryState(0, () => 0),
      );
    const [one, two] = [open(), open()];
    const value = Uint8Array.from({ length: 256 }, (_, i) => i);
    await one.set('k', value, 60_000);
    expect(new Uint8Array((await two.get('k')) ?? [])).toEqual(value);
    expect(await two.get('other')).toBeUndefined();
  });

  test('falls back to local state during an outage, and logs the outage and recovery once', async () => {
    let isDown = true;
    const command = <T>(value: T) => (isDown ? Promise.reject(new Error('refused')) : Promise.resolve(value));
    const client: RedisClient = {
      getBuffer: () => command(null),
      set: () => command('OK'),
      del: () => command(1),
      eval: () => command([1, 0]),
      disconnect: () => undefined,
      on: () => undefined,
    };
    const link = createRedisLink(client, logger);
    const state = createRedisState(
      link,
      createMemoryState(100, () => 0),
    );
    expect(link.isDegraded()).toBe(false);
    await state.set('k', bytes('v'), 1000);
    expect(await state.get('k')).toEqual(bytes('v'));
    expect(await createRedisBuckets(link).take('k', { perSecond: 1, burst: 1 }, 1)).toBeUndefined();
    expect(link.isDegraded()).toBe(true);
    isDown = false;
    expect(await state.get('k')).toEqual(bytes('v'));
    expect(await createRedisBuckets(link).take('k', { perSecond: 1, burst: 1 }, 1)).toEqual({
      got: 1,
      waitMs: 0,
    });
    expect(link.isDegraded()).toBe(false);
    expect(records.map(({ level }) => level)).toEqual(['WARN', 'INFO']);
    await state.close();
  });

  test('the embedded store stays bounded and exact in a burst of binary values', async () => {
    const mock = new RedisMock();
    const state = createEmbeddedState(mock, 512);
    const value = Buffer.from(Array.from({ length: 256 }, (_, i) => i));
    await Promise.all(Array.from({ length: 1000 }, (_, i) => state.set(`burst-${i}`, value, 60_000)));
    expect(await mock.keys('proconsul:gateway:burst-*')).toHaveLength(2);
    expect(await state.get('burst-998')).toEqual(value);
    await state.set('burst-999', value.subarray(200), 60_000);
    expect(await state.get('burst-999')).toEqual(value.subarray(200));
    await state.delete('burst-999');
    expect(await mock.keys('proconsul:gateway:burst-*')).toEqual(['proconsul:gateway:burst-998']);
  });

  test('the embedded store obeys the memory limit', async () => {
    const mock = new RedisMock();
    const state = createEmbeddedState(mock, 10);
    for (const key of ['bound-a', 'bound-b', 'bound-c']) await state.set(key, bytes('xxxx'), 60_000);
    await state.set('bound-huge', bytes('x'.repeat(11)), 60_000);
    expect((await mock.keys('proconsul:gateway:bound-*')).toSorted()).toEqual([
      'proconsul:gateway:bound-b',
      'proconsul:gateway:bound-c',
    ]);
    expect(await state.get('bound-a')).toBeUndefined();
    expect(await state.get('bound-c')).toEqual(Buffer.from('xxxx'));
  });
});
