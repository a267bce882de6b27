/** Large bodies and heads over HTTP/2, at an agent and at a gateway whose connections have few streams. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { buffer, text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';

const VALUE = randomBytes(400_000);
let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({
    servers: 1,
    isSecured: true,
    settings: { limits: { memory_max_bytes: 200 * 2 ** 20 } },
    gatewayEnv: { GATEWAY_PROCESSES: '2', GATEWAY_MEMORY_LIMIT: String(800 * 2 ** 20) },
  });
  await cluster.fetch(cluster.firstGateway, 'kv/large', { method: 'PUT', body: VALUE });
});
afterAll(() => cluster?.stop());

describe.each(['a gateway', 'an agent'])('%s', (via) => {
  function openSession() {
    const url = via === 'a gateway' ? cluster.firstGateway.url : cluster.gatewayNodes[0];
    const session = connect(url, { rejectUnauthorized: false, maxSessionMemory: 1000 });
    onTestFinished(() => session.destroy());
    const request = (path, fields = {}) =>
      session.request({ ':path': `/v1/${path}`, 'x-consul-token': cluster.token, ...fields });
    return { session, request };
  }
  const statusOf = async (stream) => (await once(stream, 'response'))[0][':status'];

  test('lets a client that uploads send a whole value per round trip', async () => {
    const { session, request } = openSession();
    expect(await text(request('kv/written', { ':method': 'PUT' }).end(VALUE))).toContain('true');
    expect(session.remoteSettings.initialWindowSize).toBeGreaterThan(512 * 1024);
    expect(session.state.remoteWindowSize).toBeGreaterThan(1024 * 1024);
    expect(VALUE.equals(await buffer(request('kv/written?raw')))).toBe(true);
  });

  test('serves 200 slow readers of a large value on one connection', async () => {
    const { request } = openSession();
    const streams = [];
    while (streams.length < 200) {
      streams.push(request('kv/large'));
      expect(await statusOf(streams.at(-1))).toBe(200);
    }
    const encoded = VALUE.toString('base64');
    for (const stream of streams) expect(JSON.parse(await text(stream))[0].Value === encoded).toBe(true);
  });

  test('accepts 300 cookies', async () => {
    const cookie = Array.from({ length: 300 }, (_, i) => `name${i}=value`);
    expect(await statusOf(openSession().request('status/leader', { cookie }))).toBe(200);
  });

  test.each(['100-continue', '100-Continue'])('asks for the body after Expect: %s', async (value) => {
    const stream = openSession().request('kv/expected', { ':method': 'PUT', expect: value });
    expect(await statusOf(stream.on('continue', () => stream.end('value')))).toBe(200);
  });
});
