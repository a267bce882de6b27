/** The same limits, metrics and outage on a gateway with one process and with four. Each request opens a connection. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { request } from 'node:http';
import { connect } from 'node:http2';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { currentIndex } from '../current-index.ts';

const HELD_LIMIT = 20;
const times = (length: number, each: (i: number) => unknown) =>
  Promise.all(Array.from({ length }, (_, i) => each(i)));

describe.each([1, 4])('with GATEWAY_PROCESSES=%i', (processes) => {
  let cluster: LocalCluster;
  let gateway: LocalCluster['firstGateway'];

  const untilStarted = ({ process }, count: number) =>
    eventually(() => process.output().split('gateway is listening').length > count);
  const startGateway = async (name: string, env: object) => {
    const member = await cluster.gateway(name, {
      GATEWAY_PROCESSES: `${processes}`,
      GATEWAY_MEMORY_LIMIT: `${2 ** 32}`,
      GATEWAY_STATE_DIR: '',
      ...env,
    });
    member.start();
    await untilStarted(member, processes);
    await cluster.waitUntilReady();
    return member;
  };
  const open = (path: string, { url } = gateway, method = 'GET') => {
    const sent = request(url + path, { method, agent: false, headers: { 'X-Consul-Token': cluster.token } });
    onTestFinished(() => void sent.on('error', () => undefined).destroy());
    return sent;
  };
  const responseTo = async (sent) => (await once(sent, 'response'))[0];
  const get = async (path: string) => text(await responseTo(open(path).end()));
  /** All of its streams reach one process. */
  const openSession = async ({ url } = gateway) => {
    const session = connect(url, { maxSessionMemory: 1000 }).on('error', () => undefined);
    onTestFinished(() => session.destroy());
    const [{ maxConcurrentStreams }] = await once(session, 'remoteSettings');
    const send = (path: string, method = 'GET') =>
      session.request({ ':path': path, ':method': method, 'x-consul-token': cluster.token });
    return { maxConcurrentStreams, send, close: () => session.destroy() };
  };
  const indexOf = (path: string) => currentIndex(cluster.servers[0].url, path, cluster.token);
  const statusOf = async (stream) => (await responseTo(stream.resume()))[':status'];

  beforeAll(async () => {
    cluster = await startCluster({ servers: 1, isSecured: true, hasGateway: false });
    gateway = await startGateway('gateway', { GATEWAY_MAX_HELD_PER_ADDRESS: `${HELD_LIMIT}` });
  });
  afterAll(() => cluster?.stop());

  test('one connection carries 10,000 different watches', async () => {
    const { maxConcurrentStreams, send } = await openSession();
    expect(maxConcurrentStreams).toBeGreaterThan(10_000);
    const index = await indexOf('health/service/s0');
    let ended = 0;
    for (let i = 1; i <= 10_000; i++) {
      send(`/v1/health/service/s${i}?index=${index}`).on('response', () => ended++);
      if (i % 500 === 0) expect(await statusOf(send('/v1/status/leader'))).toBe(200);
    }
    expect(ended).toBe(0);
  });

  if (processes === 1)
    test('watches that fill the connection to the agent leave room for short requests', async () => {
      const sessions = await times(2, () => openSession());
      const index = await indexOf('kv/w0');
      let ended = 0;
      for (let i = 1; i <= 17_000; i++) {
        sessions[i % 2].send(`/v1/kv/w${i}?index=${index}`).on('response', () => ended++);
        if (i % 500 === 0)
          expect(await times(2, (n) => statusOf(sessions[n].send('/v1/status/leader')))).toEqual([200, 200]);
      }
      await expect.poll(() => ended).toBe(1000);
    });

  test('one connection carries 16 uploads of 400 kB', async () => {
    const { send } = await openSession();
    const statuses = await times(16, (i) => statusOf(send(`/v1/kv/${i}`, 'PUT').end(Buffer.alloc(400_000))));
    expect(statuses).toEqual(Array(16).fill(200));
  });

  test('an address gets its limit of held requests, however they are spread', async () => {
    const path = '/v1/agent/service/hold/held';
    await cluster.call(gateway, 'agent/service/register', { Name: 'held', Check: { TTL: '1h' } });
    const { send, close } = await openSession();
    expect(await times(HELD_LIMIT, () => statusOf(send(path)))).toEqual(Array(HELD_LIMIT).fill(200));
    const hold = async () => (await responseTo(open(path).end())).statusCode;
    expect(await times(4, hold)).toEqual([429, 429, 429, 429]);
    close();
    await expect.poll(() => get('/metrics')).toContain('proconsul_gateway_held_requests 0\n');
    const statuses = await times(HELD_LIMIT + 2, hold);
    expect(statuses.filter((status) => status !== 200)).toEqual([429, 429]);
  });

  test('a refusal says whether its limit is divided', async () => {
    const small = await startGateway('small', {
      GATEWAY_MUX: 'false',
      GATEWAY_MAX_BLOCKING_QUERIES: '4',
      GATEWAY_UPLOAD_BUDGET: '4096',
    });
    onTestFinished(() => small.crash());
    const index = await indexOf('kv/w0');
    const firstRefusal = async (send) =>
      text(await Promise.any(Array.from({ length: 9 }, (_, i) => responseTo(send(i)))));
    const ending = processes === 1 ? '$' : ' The limit is divided among 4 processes';
    expect(await firstRefusal((i) => open(`/v1/kv/w${i}?index=${index}`, small).end())).toMatch(
      new RegExp(`blocking-queries. or add gateways.${ending}`),
    );
    const upload = () => {
      const sent = open('/v1/kv/unfinished', small, 'PUT');
      sent.write(Buffer.alloc(3000));
      return sent;
    };
    expect(await firstRefusal(upload)).toMatch(new RegExp(`upload-budget..${ending}`));
    // Without multiplexing, a client's watches need the shares of all processes.
    expect((await openSession(small)).maxConcurrentStreams).toBe(processes === 1 ? 16_384 : 250);
  });

  if (processes > 1 && process.platform === 'linux')
    test('no counter falls when a process stalls or is replaced', async () => {
      const { pid } = gateway.process;
      const worker = Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8'), 10);
      const sessions = await times(8, () => openSession());
      await Promise.all(sessions.map(({ send }) => statusOf(send('/v1/status/leader'))));
      const counted = (metrics: string) => Number(/requests_total{code="2xx"} (\d+)/.exec(metrics)?.[1]);
      const before = counted(await get('/metrics'));
      process.kill(worker, 'SIGSTOP');
      const stalled = await Promise.any(sessions.map(({ send }) => text(send('/metrics')))).finally(() =>
        process.kill(worker, 'SIGKILL'),
      );
      await untilStarted(gateway, processes + 1);
      expect(counted(stalled)).toBeGreaterThanOrEqual(before);
      await cluster.call(gateway, 'status/leader');
      await expect.poll(async () => counted(await get('/metrics'))).toBeGreaterThan(before);
      expect((await get('/metrics')).match(/^proconsul_gateway_busy_seconds_total/gm)).toHaveLength(4);
    });

  test('what one connection has read is served to all in an outage, without a state directory', async () => {
    const [server] = cluster.servers;
    await cluster.call(server, 'catalog/register', {
      Node: 'a',
      Address: '10.1.2.3',
      Service: { Service: 'web' },
    });
    // No process has seen this token yet.
    const { SecretID } = await cluster.call(server, 'acl/token', {
      Policies: [{ Name: 'global-management' }],
    });
    cluster.token = SecretID;
    const paths = ['/resolve?name=web.service.consul', '/v1/catalog/service/web?stale'];
    const { send } = await openSession();
    await text(send('/metrics'));
    for (const path of paths) expect(await text(send(path))).toContain('10.1.2.3');
    await text(send('/metrics'));
    await server.crash();
    for (const path of paths)
      expect(await times(8, () => get(path))).toEqual(Array(8).fill(expect.stringContaining('10.1.2.3')));
  });
});
