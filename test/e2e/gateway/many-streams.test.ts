/** Ten thousand blocking queries on one HTTP/2 connection, as Prometheus opens them. */

import { once } from 'node:events';
import { connect, constants } from 'node:http2';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';

const WATCHES = 10_000;
const BATCH = 500;
let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({ servers: 1, clients: 0, isSecured: true });
});
afterAll(() => cluster?.stop());

test.each(['a gateway', 'an agent'])(
  '%s keeps the connection when all are cancelled or woken at once',
  async (via) => {
    const [server] = cluster.servers;
    const url =
      via === 'a gateway' ? cluster.firstGateway.url : `https://127.0.0.1:${server.settings.ports.https}`;
    const session = connect(url, { rejectUnauthorized: false, maxSessionMemory: 1000 });
    onTestFinished(() => session.destroy());
    expect((await once(session, 'remoteSettings'))[0].maxConcurrentStreams).toBeGreaterThan(WATCHES);
    const get = (path) =>
      session.request({ ':path': `/v1/${path}`, 'x-consul-token': cluster.token }).resume();
    const statusOf = async (stream) => (await once(stream, 'response'))[0][':status'];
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

    for (let reload = 0; reload < 2; reload++)
      for (const stream of await watchAll()) stream.close(constants.NGHTTP2_CANCEL);
    const renewals = (await watchAll()).map(async (stream) => [
      await statusOf(stream),
      await statusOf(get('status/leader')),
    ]);
    await cluster.call(server, 'kv/watched', 'x'.repeat(1500));
    expect(new Set((await Promise.all(renewals)).flat())).toEqual(new Set([200]));
  },
);
