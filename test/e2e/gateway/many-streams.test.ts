/** Ten thousand blocking queries on one HTTP/2 connection, as Prometheus opens them. */

import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { connect as connectTcp, createServer } from 'node:net';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';

const WATCHES = 10_000;
const BATCH = 500;
let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({ servers: 1, clients: 0, isSecured: true });
});
afterAll(() => cluster?.stop());

/** Connects through a relay, which can stop reading the responses as a slow link does. */
async function openSession(via) {
  const [server] = cluster.servers;
  const isGateway = via === 'a gateway';
  const link = connectTcp(isGateway ? cluster.firstGateway.port : server.settings.ports.https, '127.0.0.1');
  const relay = createServer((socket) => {
    socket.on('error', () => link.destroy()).pipe(link);
    link.on('data', (chunk) => socket.write(chunk)).on('close', () => socket.destroy());
  }).listen(0, '127.0.0.1');
  await once(relay, 'listening');
  const url = `${isGateway ? 'http' : 'https'}://127.0.0.1:${relay.address().port}`;
  const session = connect(url, { rejectUnauthorized: false, maxSessionMemory: 1000 });
  link.on('error', (error) => session.destroy(error));
  onTestFinished(() => {
    session.destroy();
    relay.close();
  });
  expect((await once(session, 'remoteSettings'))[0].maxConcurrentStreams).toBeGreaterThan(WATCHES);
  // The window of Go's client.
  session.setLocalWindowSize(1 << 30);
  const get = (path) => session.request({ ':path': `/v1/${path}`, 'x-consul-token': cluster.token }).resume();
  await cluster.call(server, 'kv/watched', 'old');
  const [{ ModifyIndex }] = await cluster.call(server, 'kv/watched');
  const watchAll = async () => {
    const streams = [];
    while (streams.length < WATCHES) {
      streams.push(...Array.from({ length: BATCH }, () => get(`kv/watched?index=${ModifyIndex}`)));
      expect(await statusOf(get('status/leader'))).toBe(200);
    }
    return streams;
  };
  const watchAlone = () =>
    cluster.call(isGateway ? cluster.firstGateway : server, `kv/watched?index=${ModifyIndex}`);
  return { get, link, watchAll, watchAlone };
}

const statusOf = (stream) =>
  new Promise((resolve) => {
    stream.on('response', (headers) => resolve(headers[':status']));
    stream.on('error', ({ message }) => resolve(message)).on('close', () => resolve('closed'));
  });

test.each(['a gateway', 'an agent'])(
  '%s keeps the connection when all are cancelled, or woken while the client does not read',
  async (via) => {
    const { get, link, watchAll, watchAlone } = await openSession(via);
    for (let reload = 0; reload < 2; reload++)
      for (const [index, stream] of (await watchAll()).entries()) {
        stream.close(constants.NGHTTP2_CANCEL);
        // This client too closes a connection with 5,000 unsent frames.
        if (index % BATCH === 0) await new Promise(setImmediate);
      }
    const renewals = (await watchAll()).map(async (stream) => [
      await statusOf(stream),
      await statusOf(get('status/leader')),
    ]);
    const lastWatch = watchAlone();
    link.pause();
    await cluster.call(cluster.servers[0], 'kv/watched', 'x'.repeat(9000));
    await lastWatch;
    const meanwhile = statusOf(get('status/leader'));
    await watchAlone();
    link.resume();
    expect(new Set((await Promise.all([meanwhile, ...renewals])).flat())).toEqual(new Set([200]));
  },
);
