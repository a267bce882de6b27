import { EventEmitter } from 'node:events';
import { expect, test, vi } from 'vitest';
import { createRedisLink } from './redis.ts';

test('a Redis Cluster node that owns only some keys stays degraded until the next connection', async () => {
  const client = new EventEmitter();
  const logger = { info: vi.fn(), warn: vi.fn() };
  const link = createRedisLink(client, logger);
  for (let i = 0; i < 3; i++) {
    await link.attempt(() => Promise.reject(new Error('MOVED 3999 127.0.0.1:6381')));
    await link.attempt(async () => 'OK');
  }
  expect(logger.warn).toHaveBeenCalledOnce();
  expect(link.isDegraded()).toBe(true);
  client.emit('ready');
  expect(link.isDegraded()).toBe(false);
});
