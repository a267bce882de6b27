/** Two gateways share rate limits and stale responses through Redis, and degrade when it is down. */

import { startServer, type TestServer } from 'proconsul/testing';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { freePorts } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { request } from '../../../shared/testing/request.ts';
import { startTestGateway, type TestGateway } from '../gateway-process.ts';
import { hasTool } from '../tools.ts';

describe.skipIf(!hasTool('redis-server'))('with Redis', () => {
  let agent: TestServer;
  let redisPort: number;
  let redis: LocalProcess;
  const gateways: TestGateway[] = [];

  const startRedis = async () => {
    const args = ['--port', String(redisPort), '--bind', '127.0.0.1', '--save', '', '--appendonly', 'no'];
    redis = startProcess({ name: 'redis', program: 'redis-server', args });
    await eventually(() => redis.output().includes('Ready to accept connections'));
  };

  beforeAll(async () => {
    redisPort = (await freePorts(1))(0).http;
    await startRedis();
    agent = await startServer();
    for (let i = 0; i < 2; i++)
      gateways.push(
        await startTestGateway(agent.address, {
          REDIS_URL: `redis://127.0.0.1:${redisPort}`,
          GATEWAY_RATE_LIMIT_TOKEN: '0.01/6',
          GATEWAY_RETRY_DEADLINE: '300ms',
        }),
      );
    await Promise.all(gateways.map((gateway) => redisIs(gateway, 'up')));
  });
  afterAll(async () => {
    await Promise.all(gateways.map(({ process }) => process.stop('SIGKILL', 1000)));
    await agent?.close();
    redis?.kill('SIGKILL');
  });

  const redisIs = (gateway: TestGateway, state: 'up' | 'degraded') =>
    eventually(async () => {
      const metrics = await (await fetch(`${gateway.url}/metrics`)).text();
      return metrics.includes(`proconsul_gateway_redis{state="${state}"} 1\n`);
    }, `Redis ${state}`);
  const get = (gateway: TestGateway | undefined, path: string, token?: string) =>
    request(`${gateway?.url}${path}`, { token });
  const spend = async (token: string): Promise<number[]> => {
    const statuses: number[] = [];
    for (let i = 0; i < 20; i++)
      statuses.push((await get(gateways[i % 2], '/v1/status/leader', token)).status);
    return statuses;
  };

  test("a token's rate limit is shared by all gateways, and per gateway without Redis", async () => {
    expect((await spend('one')).filter((status) => status === 200)).toHaveLength(6);
    const refused = await get(gateways[0], '/v1/status/leader', 'one');
    expect([refused.status, refused.text]).toEqual([
      429,
      expect.stringContaining('Too many requests with this ACL token'),
    ]);
    expect(Number(refused.headers.get('retry-after'))).toBeGreaterThan(1);
    for (const path of ['/health', '/ready', '/metrics'])
      expect((await get(gateways[0], path, 'one')).status).toBe(200);
  });

  test('a response cached by one gateway is served by the other when the agents are down', async () => {
    await fetch(`${gateways[0]?.url}/v1/kv/kept`, { method: 'PUT', body: 'v' });
    expect((await get(gateways[0], '/v1/kv/kept?raw&stale')).text).toBe('v');
    await agent.close();
    const recalled = await get(gateways[1], '/v1/kv/kept?raw&stale');
    expect(recalled.text).toBe('v');
    expect(recalled.headers.get('x-proconsul-stale')).toBe('true');
    expect(recalled.headers.get('age')).toMatch(/^\d+$/);
  });

  test('a Redis outage and recovery are each logged once and fail no requests', async () => {
    await redis.stop('SIGKILL');
    await Promise.all(gateways.map((gateway) => redisIs(gateway, 'degraded')));
    const own = await get(gateways[0], '/v1/kv/kept?raw&stale');
    expect([own.status, own.text, own.headers.get('x-proconsul-stale')]).toEqual([200, 'v', 'true']);
    expect((await get(gateways[0], '/ready')).status).toBe(503);
    for (const gateway of gateways) {
      const asked = Array.from({ length: 8 }, () => get(gateway, '/v1/status/leader', 'two'));
      const statuses = (await Promise.all(asked)).map(({ status }) => status);
      // All agents are down, so requests within the rate limit get 503.
      expect(statuses.filter((status) => status === 429)).toHaveLength(2);
    }
    await startRedis();
    await Promise.all(gateways.map((gateway) => redisIs(gateway, 'up')));
    for (const { process } of gateways) {
      await eventually(() => process.output().includes('Redis is available again'));
      expect(process.output().match(/Redis is unavailable/g)).toHaveLength(1);
      expect(process.output().match(/Redis is available again/g)).toHaveLength(1);
    }
  });
});
