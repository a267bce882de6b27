import { once } from 'node:events';
import { connect } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import type { GatewaySettings } from '../../settings.ts';
import { FakePool } from '../../testing/fake-pool.ts';
import { startTestGateway } from '../../testing/harness.ts';
import type { RunningGateway } from './start.ts';

let pool: FakePool;
let gateway: RunningGateway;

beforeEach(async () => {
  pool = await FakePool.start(['s1', 's2', 's3'], ['c1', 'c2']);
  gateway = await startTestGateway(pool);
});

afterEach(async () => {
  await gateway.stop();
  await pool.stop();
});

async function restart(changes: Partial<GatewaySettings>): Promise<void> {
  await gateway.stop();
  gateway = await startTestGateway(pool, changes);
}

const get = (path: string, init: RequestInit = {}) => fetch(gateway.url + path, init);
const put = (path: string, body: string) => fetch(gateway.url + path, { method: 'PUT', body });

/** Sends raw bytes and returns everything received until the gateway closes the connection. */
async function raw(text: string): Promise<string> {
  const socket = connect(Number(new URL(gateway.url).port), '127.0.0.1');
  const chunks: Uint8Array[] = [];
  socket.on('data', (chunk) => chunks.push(Buffer.from(chunk)));
  socket.write(text);
  await once(socket, 'close');
  return Buffer.concat(chunks).toString('latin1');
}

describe('on the wire', () => {
  test('unusual targets reach the agent byte for byte', async () => {
    const targets = [
      '/v1/kv/a/../b?x',
      '/v1/kv//a/./b',
      '/v1/kv/a%2F%2e%2e',
      '/v1/kv/a\\b',
      '/v1/kv/%zz?%zz',
    ];
    pool.override = (_node, _request, response) => {
      response.end('seen');
      return true;
    };
    for (const target of targets)
      expect(await raw(`GET ${target} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n`)).toContain('seen');
    const seen = pool.nodes.flatMap(({ requests }) => requests);
    for (const target of targets) expect(seen).toContain(`GET ${target}`);
  });

  test('forwards requests without Host, with unusual methods and with HEAD', async () => {
    expect(await raw('GET /v1/kv/none HTTP/1.0\r\n\r\n')).toMatch(/^HTTP\/1.1 404 /);
    expect(await raw('PATCH /v1/agent/self HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
      /^HTTP\/1.1 200 /,
    );
    expect(await raw('HEAD /v1/catalog/nodes HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n')).toMatch(
      /\r\n\r\n$/,
    );
  });

  test('header names keep their case, the client’s address is appended', async () => {
    const response = await raw(
      'GET /v1/kv/none HTTP/1.1\r\nHost: x\r\nConnection: close\r\nX-Forwarded-For: 192.0.2.1\r\n\r\n',
    );
    expect(response).toContain('X-Consul-KnownLeader: true');
    expect(pool.node('s1').lastHeaders['x-forwarded-for']).toBe('192.0.2.1, 127.0.0.1');
  });

  test('a header block over the limit is refused', async () => {
    await restart({ maxHeaderBytes: 2048 });
    expect((await get('/v1/kv/a', { headers: { 'X-Long': 'x'.repeat(5000) } })).status).toBe(431);
  });

  test('preserves chunked and Content-Length framing', async () => {
    await raw(
      'PUT /v1/kv/a HTTP/1.1\r\nHost: x\r\nConnection: close\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n',
    );
    expect(pool.node('s1').lastHeaders['transfer-encoding']).toBe('chunked');
    await put('/v1/kv/b', 'abc');
    expect(pool.node('s1').lastHeaders['content-length']).toBe('3');
    expect([pool.cluster.keys.get('a')?.value, pool.cluster.keys.get('b')?.value]).toEqual(['abc', 'abc']);
  });

  test('streams incrementally and cancels upstream on disconnect', async () => {
    let closed = false;
    pool.override = (_node, request, response) => {
      if (!request.url?.startsWith('/v1/agent/monitor')) return false;
      response.writeHead(200).write('first line\n');
      response.on('close', () => {
        closed = true;
      });
      return true;
    };
    const abort = new AbortController();
    const response = await get('/v1/agent/monitor?loglevel=debug', { signal: abort.signal });
    const reader = response.body?.getReader();
    expect(new TextDecoder().decode((await reader?.read())?.value)).toBe('first line\n');
    abort.abort();
    await eventually(() => closed, 'the stream upstream ends');
  });
});

describe('blocking queries', () => {
  test('return when the data changes', async () => {
    pool.cluster.put('k', 'old');
    const waiting = get(`/v1/kv/k?index=${pool.cluster.index}&wait=30s`);
    await eventually(
      () => pool.node('s1').requests.some((line) => line.includes('index=')),
      'the upstream blocking query',
    );
    pool.cluster.put('k', 'new');
    const [entry] = (await (await waiting).json()) as { Value: string }[];
    expect(atob(entry?.Value ?? '')).toBe('new');
  });

  test('resume on another agent with the remaining wait when their agent crashes', async () => {
    pool.cluster.put('k', 'old');
    const waiting = get(`/v1/kv/k?index=${pool.cluster.index}&wait=20s`);
    await eventually(() => pool.node('s1').requests.length > 0, 'the query to reach the leader');
    await pool.kill('s1');
    pool.cluster.setLeader('s2');
    const others = () => pool.nodes.flatMap(({ name, requests }) => (name === 's1' ? [] : requests));
    await eventually(() => others().length > 0, 'the query to fail over');
    const leftMs = Number(/wait=(\d+)ms/.exec(others()[0] ?? '')?.[1]);
    expect(leftMs).toBeGreaterThan(10_000);
    expect(leftMs).toBeLessThan(20_000);
    pool.cluster.put('k', 'new');
    expect((await waiting).status).toBe(200);
  });

  test('move off an unresponsive agent once it is reported as failed', async () => {
    pool.cluster.put('k', 'old');
    const waiting = get(`/v1/kv/k?index=${pool.cluster.index}&wait=20s`);
    await eventually(() => pool.node('s1').requests.length > 0, 'the query to reach the leader');
    pool.node('s1').state = 'frozen';
    pool.node('s1').status = 'failed';
    pool.cluster.setLeader('s2');
    await eventually(() => pool.node('s2').requests.length > 0, 'the query to reach the new leader');
    pool.cluster.put('k', 'new');
    expect((await waiting).status).toBe(200);
  });

  test('are cancelled upstream when the client disconnects', async () => {
    pool.cluster.put('k', 'old');
    let closed = false;
    pool.override = (_node, _request, response) => {
      response.on('close', () => {
        closed = true;
      });
      return false;
    };
    const abort = new AbortController();
    const waiting = get(`/v1/kv/k?index=${pool.cluster.index}`, { signal: abort.signal }).catch(() => 'gone');
    await eventually(() => pool.node('s1').requests.length > 0, 'the upstream blocking query');
    abort.abort();
    expect(await waiting).toBe('gone');
    await eventually(() => closed, 'the upstream query to end');
  });

  test('are coalesced into two upstream requests when identical', async () => {
    pool.cluster.put('k', 'old');
    const target = `/v1/kv/k?index=${pool.cluster.index}&wait=30s`;
    const waiting = Array.from({ length: 40 }, () => get(target));
    for (let inFlight = 0; inFlight < 40;) {
      const metrics = await (await get('/metrics')).text();
      inFlight = Number(/^proconsul_gateway_in_flight (\d+)$/m.exec(metrics)?.[1]);
    }
    await eventually(() => pool.node('s1').requests.length > 0, 'the upstream blocking query');
    pool.cluster.put('k', 'new');
    const responses = await Promise.all(waiting);
    expect(new Set(responses.map(({ status }) => status))).toEqual(new Set([200]));
    expect(pool.node('s1').requests.length).toBe(2);
  });

  test('are split transparently at the maximum upstream wait', async () => {
    await restart({ maxUpstreamWaitMs: 60 });
    pool.cluster.put('k', 'old');
    const { index } = pool.cluster;
    const startMs = pool.env.clock.monotonicMs();
    const unchanged = await get(`/v1/kv/k?index=${index}&wait=300ms`);
    expect(pool.env.clock.monotonicMs() - startMs).toBeGreaterThan(280);
    expect(unchanged.headers.get('x-consul-index')).toBe(String(index));
    const before = pool.node('s1').requests.length;
    const waiting = get(`/v1/kv/k?index=${index}&wait=30s`);
    await eventually(() => pool.node('s1').requests.length > before + 3);
    pool.cluster.put('k', 'new');
    expect((await waiting).headers.get('x-consul-index')).toBe(String(pool.cluster.index));
  });
});

describe('failures', () => {
  test('a leader change shows as latency, and nothing is written twice', async () => {
    await restart({ retryDeadlineMs: 5000 });
    const keys = Array.from({ length: 60 }, (_, i) => `w${i}`);
    const writes = keys.map(async (key, i) => {
      await sleep(pool.env.clock, i * 10);
      return (await put(`/v1/kv/${key}`, 'v')).status;
    });
    await sleep(pool.env.clock, 100);
    pool.cluster.setLeader(undefined);
    await sleep(pool.env.clock, 700);
    pool.cluster.setLeader('s2');
    expect(new Set(await Promise.all(writes))).toEqual(new Set([200]));
    expect(pool.cluster.applied.toSorted()).toEqual(keys.toSorted());
  });

  test('writes find the new leader after the old one was killed', async () => {
    const next = after(300, () => pool.cluster.setLeader('s3'));
    await pool.kill('s1');
    const statuses = await Promise.all(Array.from({ length: 20 }, (_, i) => put(`/v1/kv/k${i}`, 'v')));
    expect(new Set(statuses.map(({ status }) => status))).toEqual(new Set([200]));
    expect(pool.cluster.applied.length).toBe(20);
    await next;
  });

  test('a write whose response was lost is not retried', async () => {
    pool.override = (_node, request) => {
      if (request.method !== 'PUT') return false;
      request.on('data', () => request.socket.destroy());
      return true;
    };
    const response = await put('/v1/kv/k', 'v');
    expect(response.status).toBe(502);
    expect(await response.text()).toContain('may or may not have been made');
    expect(pool.nodes.flatMap(({ requests }) => requests).length).toBe(1);
  });

  test('a read is retried on another agent after a connection reset', async () => {
    pool.override = (node, request) => {
      if (node.name === 's1') request.socket.destroy();
      return node.name === 's1';
    };
    expect((await get('/v1/catalog/nodes')).status).toBe(200);
  });

  test('a service registration survives a crash of its owner', async () => {
    const body = JSON.stringify({ Name: 'web', ID: 'web1' });
    await put('/v1/agent/service/register', body);
    const ownerNode = pool.nodes.find(({ services }) => services.has('web1'))?.name ?? '';
    await pool.kill(ownerNode);
    expect((await put('/v1/agent/service/register', body)).status).toBe(200);
    expect(pool.nodes.filter(({ services }) => services.has('web1')).map(({ name }) => name)).not.toEqual([
      ownerNode,
    ]);
    const lists = await get('/v1/agent/services');
    expect(Object.keys((await lists.json()) as object)).toEqual(['web1']);
  });

  test('with all agents down, 503 includes a remedy and stale reads are served from cache', async () => {
    await restart({ retryDeadlineMs: 100 });
    await (await get('/v1/catalog/nodes?stale')).text();
    for (const { name } of pool.nodes) await pool.kill(name);
    const write = await put('/v1/kv/k', 'v');
    expect(write.status).toBe(503);
    expect(await write.text()).toContain('GATEWAY_NODES');
    const known = await get('/v1/catalog/nodes?stale');
    expect(known.status).toBe(200);
    expect(known.headers.get('x-proconsul-stale')).toBe('true');
    expect(known.headers.get('x-consul-knownleader')).toBe('false');
    expect(await known.json()).toEqual(pool.cluster.catalogNodes);
    expect((await get('/v1/catalog/nodes')).status).toBe(503);
    expect((await get('/v1/catalog/nodes?max_stale=1ns')).status).toBe(503);
    expect((await get('/ready')).status).toBe(503);
  });

  test('joining agents are added and leaving agents removed', async () => {
    const joined = await pool.add('c3', 'client');
    const usable = async () => /state="usable"} (\d+)/.exec(await (await get('/metrics')).text())?.[1];
    await eventually(async () => (await usable()) === '6');
    pool.nodes.splice(pool.nodes.indexOf(joined), 1);
    await eventually(async () => (await usable()) === '5');
  });

  test('works with Consul, which lacks the pool endpoint', async () => {
    pool.hasPoolRoute = false;
    await restart({});
    expect((await put('/v1/kv/k', 'v')).status).toBe(200);
    expect((await put('/v1/agent/service/register', '{"Name":"web"}')).status).toBe(200);
  });
});

test('shutdown waits for in-flight requests', async () => {
  await restart({ drainMs: 3000 });
  pool.cluster.put('k', 'old');
  const waiting = get(`/v1/kv/k?index=${pool.cluster.index}&wait=30s`);
  await eventually(() => pool.node('s1').requests.length > 0, 'the upstream blocking query');
  const stopped = gateway.stop();
  await eventually(
    () =>
      get('/health').then(
        () => false,
        () => true,
      ),
    'no new connection to be taken',
  );
  pool.cluster.put('k', 'new');
  expect((await waiting).status).toBe(200);
  await stopped;
  await expect(get('/health')).rejects.toThrow();
});

async function after(delayMs: number, act: () => void): Promise<void> {
  await sleep(pool.env.clock, delayMs);
  act();
}
