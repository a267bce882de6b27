/** Paused and slow readers, in real time, at a gateway and an agent. */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect as connectHttp2, constants } from 'node:http2';
import { connect } from 'node:net';
import { json } from 'node:stream/consumers';
import { connect as connectTls } from 'node:tls';
import { afterAll, beforeAll, describe, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { currentIndex } from '../../e2e/current-index.ts';
import { pace } from '../../timing.ts';

/** A minute, and the time to notice it. */
const STALLED_MS = 90_000;
/** Its response exceeds what the kernel buffers. */
const TREE = '/v1/kv/tree?recurse';
const OPTIONS = { timeout: 240_000 };
let cluster: LocalCluster;

beforeAll(async () => {
  cluster = await startCluster({ servers: 1, isSecured: true });
  for (let i = 0; i < 40; i++)
    await cluster.fetch(cluster.firstGateway, `kv/tree/${i}`, { method: 'PUT', body: randomBytes(400_000) });
});
afterAll(() => cluster?.stop());

describe.runIf(process.platform === 'linux').concurrent.each(['a gateway', 'an agent'])('%s', (via) => {
  const isAgent = via === 'an agent';
  const url = () => new URL(isAgent ? cluster.gatewayNodes[0] : cluster.firstGateway.url);

  /** Reads at the given rate for `STALLED_MS`, and then at full speed. @returns whether it got the whole tree */
  async function readTree(bytesPerSecond: number, more = ''): Promise<boolean> {
    const address = { host: url().hostname, port: Number(url().port), rejectUnauthorized: false };
    const socket = url().protocol === 'https:' ? connectTls(address) : connect(address);
    socket.on('error', () => undefined);
    socket.write(
      `GET ${TREE} HTTP/1.1\r\nHost: a\r\nX-Consul-Token: ${cluster.token}\r\nConnection: close\r\n${more}\r\n`,
    );
    let bytes = 0;
    for (let ms = 0; ms < STALLED_MS; ms += 1000) {
      await pace(1000);
      if (bytesPerSecond > 0) bytes += socket.read(bytesPerSecond)?.length ?? 0;
    }
    socket.on('data', (chunk) => {
      bytes += chunk.length;
    });
    if (!socket.closed) await new Promise((resolve) => socket.on('close', resolve));
    return bytes > (40 * 400_000 * 4) / 3;
  }

  // The second header selects node:http instead of the fast path.
  test.for(['', 'Upgrade: other\r\n'])(
    `${isAgent ? 'keeps' : 'ends'} a paused HTTP/1.1 response, and keeps one that is read at 10 kB/s (%j)`,
    OPTIONS,
    async (more, { expect }) => {
      expect(await Promise.all([readTree(0, more), readTree(10_000, more)])).toEqual([isAgent, true]);
    },
  );

  test(
    `${isAgent ? 'keeps' : 'resets'} all paused HTTP/2 responses, and keeps a watch`,
    OPTIONS,
    async ({ expect, onTestFinished }) => {
      const session = connectHttp2(url(), { rejectUnauthorized: false });
      onTestFinished(() => session.destroy());
      await once(session, 'connect');
      const request = (path) =>
        session.request({ ':path': path, 'x-consul-token': cluster.token }).on('error', () => undefined);
      const index = await currentIndex(cluster.servers[0].url, 'kv/tree/0', cluster.token);
      const paused = Array.from({ length: 20 }, (_, i) => request(`/v1/kv/tree/${i}`));
      const watch = request(`/v1/kv/tree/0?index=${index}`);
      if (isAgent) {
        await pace(STALLED_MS);
        const bodies = await Promise.all(paused.map((each) => json(each)));
        expect(bodies.map(([{ Key }]) => Key)).toEqual(paused.map((_, i) => `tree/${i}`));
        expect(watch.closed).toBe(false);
        return;
      }
      // `eventually` allows two minutes. The timeout of Node.js ends the last after four.
      await eventually(() => paused.every(({ rstCode }) => rstCode > 0));
      expect(new Set(paused.map(({ rstCode }) => rstCode))).toEqual(
        new Set([constants.NGHTTP2_INTERNAL_ERROR]),
      );
      expect(watch.closed).toBe(false);
    },
  );
});
