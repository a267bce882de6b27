/** Sends more request data than a process with a capped heap can hold, on each kind of listener and without a token. */

import { randomFillSync } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { describe, expect, onTestFinished, test } from 'vitest';
import { startCluster } from '../../../launch/local-cluster.ts';
import { packRequest, requestOf } from '../../../node/rpc/messages.ts';
import { readArchive } from '../../../node/server/snapshot/archive-reader.ts';
import { writeArchive } from '../../../node/server/snapshot/archive-writer.ts';
import { realEnv } from '../../../shared/env.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Connection } from '../../../shared/wire/connection.ts';
import { UPGRADE_PATH, UPGRADE_PROTOCOL } from '../../../shared/wire/http.ts';
import { currentIndex } from '../current-index.ts';

const MIB = 2 ** 20;
/** The heap cap does not cover buffers, so the tests also bound the peak resident memory. */
const MAX_RESIDENT_BYTES = 480 * MIB;
const quietIndex = (cluster) => currentIndex(cluster.servers[0].url, 'session/list', cluster.token);
const watchOf = async (cluster) => `/v1/session/list?index=${await quietIndex(cluster)}&wait=10m`;
const NO_BYTES = new Uint8Array(0);
const padding = (bytes: number) => 'x'.repeat(bytes);

async function start({ hasGateway = false, isSecured = true } = {}) {
  const cluster = await startCluster({
    servers: 1,
    isSecured,
    hasGateway,
    env: { NODE_OPTIONS: '--max-old-space-size=160 --max-semi-space-size=8' },
    gatewayEnv: { GATEWAY_PROCESSES: '1' },
    // Stands for callers at many addresses.
    settings: { limits: { http_max_conns_per_client: 0 } },
  });
  onTestFinished(() => cluster.stop());
  return cluster;
}

async function expectServing(cluster): Promise<void> {
  await cluster.call(cluster.gateways[0] ?? cluster.servers[0], 'kv/key', 'value');
  for (const { pid } of cluster.processes()) {
    const [, peakKib] = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'utf8'));
    expect(peakKib * 1024).toBeLessThan(MAX_RESIDENT_BYTES);
  }
}

/** Opens connections, and counts the requests on them that end. None would end by itself. */
class Load {
  refused = 0;
  readonly #open = [];

  constructor() {
    onTestFinished(() => this.end());
  }

  end(): void {
    for (const each of this.#open) each.destroy();
  }

  async http1(url: string, count: number, text: string): Promise<void> {
    for (let i = 0; i < count; i++) {
      const socket = this.#connect(url).resume();
      socket.on('close', () => this.refused++);
      await new Promise((sent) => socket.write(text, sent));
    }
  }

  async http2(url: string, path: string, sessions: number): Promise<void> {
    for (let i = 0; i < sessions; i++) {
      const session = connectHttp2(url, { rejectUnauthorized: false, maxSessionMemory: 100 });
      this.#open.push(session.on('error', () => undefined));
      for (let n = 0; n < 100; n++)
        session
          .request({ ':path': path, 'x-padding': padding(60_000) })
          .on('response', () => this.refused++)
          .on('error', () => undefined);
      await once(session.request({ ':path': '/v1/status/leader' }), 'response');
    }
  }

  async wire(
    url: string,
    service: 'http' | 'rpc',
    count: number,
    head: string,
    body = NO_BYTES,
  ): Promise<void> {
    const socket = this.#connect(url);
    if (service === 'http') {
      socket.write(
        `GET ${UPGRADE_PATH} HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: ${UPGRADE_PROTOCOL}\r\n\r\n`,
      );
      await once(socket, 'data');
    }
    const patient = { helloLimitMs: 120_000, silenceMs: 120_000 };
    const connection = new Connection({ clock: realEnv.clock, hello: { service }, closed() {}, ...patient });
    connection.start(socket);
    await eventually(() => connection.isHandshakeComplete);
    for (let i = 0; i < count; i++) {
      connection.request(head, body, { closed: () => this.refused++ });
      connection.flush();
      if (socket.writableNeedDrain) await once(socket, 'drain');
    }
  }

  #connect(url: string) {
    const { hostname, port } = new URL(url);
    const socket = connect(Number(port), hostname).on('error', () => undefined);
    this.#open.push(socket);
    return socket;
  }
}

/** The cluster must refuse part of the load, serve others meanwhile, and accept large requests again afterwards. */
async function expectBounded(
  cluster,
  refusals: number,
  send: (load: Load) => Promise<unknown>,
): Promise<void> {
  const load = new Load();
  await send(load);
  await expectServing(cluster);
  await eventually(() => load.refused >= refusals, `${refusals} refusals`);
  await expectServing(cluster);
  load.end();
  await eventually(async () => {
    const headers = { 'X-Padding': padding(62_000) };
    return (await cluster.fetch(cluster.gateways[0] ?? cluster.servers[0], 'status/leader', { headers })).ok;
  });
}

describe.runIf(process.platform === 'linux')('under a memory cap', () => {
  test('multiplexed connections share one limit, for large heads and for many small ones', async () => {
    const cluster = await start();
    const [{ url }] = cluster.servers;
    const watch = await watchOf(cluster);
    const onFour = (count: number, bytes: number) => (load: Load) =>
      Promise.all(
        [1, 2, 3, 4].map(() => load.wire(url, 'http', count, `GET\n${watch}\nX-Padding\n${padding(bytes)}`)),
      );
    await expectBounded(cluster, 500, onFour(150, 1e6));
    await expectBounded(cluster, 25_000, onFour(16_000, 1));
  });

  test('so do RPC connections (CVE-2026-87106)', async () => {
    const cluster = await start({ isSecured: false });
    const url = `tcp://${cluster.servers[0].rpcAddress}`;
    const options = {
      datacenter: '',
      token: padding(200_000),
      minIndex: await quietIndex(cluster),
      waitMs: 600_000,
    };
    const body = Buffer.from(packRequest(requestOf('read', 'Session.List', {}, options)));
    await expectBounded(cluster, 2000, (load) =>
      Promise.all([1, 2, 3].map(() => load.wire(url, 'rpc', 800, '', body))),
    );
    const streamed = packRequest(requestOf('read', 'Session.List', {}, { ...options, token: padding(3e6) }));
    await expectBounded(cluster, 30, (load) => load.wire(url, 'rpc', 50, '', streamed));
  });

  test.each([
    ['an agent', {}],
    ['a gateway', { hasGateway: true }],
  ])('%s bounds complete, pipelined, incomplete and HTTP/2 heads', async (_, options) => {
    const cluster = await start(options);
    const [server] = cluster.servers;
    const { url } = cluster.gateways[0] ?? server;
    const watch = await watchOf(cluster);
    const head = (bytes: number) => `GET ${watch} HTTP/1.1\r\nHost: a\r\nX-Padding: ${padding(bytes)}\r\n`;
    await expectBounded(cluster, 100, (load) => load.http1(url, 1500, `${head(15_000)}\r\n`));
    await expectBounded(cluster, 80, (load) => load.http1(url, 100, `${head(60_000)}\r\n`.repeat(60)));
    await expectBounded(cluster, 300, (load) => load.http1(url, 800, head(60_000)));
    const http2 = options.hasGateway ? url : `https://127.0.0.1:${server.settings.ports.https}`;
    await expectBounded(cluster, 500, (load) => load.http2(http2, watch, 10));
    expect((cluster.gateways[0] ?? server).process.output()).toMatch(
      /WARN.*refusing requests at the memory limit/,
    );
  });

  test('a restore refuses an implausible record before it reaches the log', async () => {
    const cluster = await start();
    const [server] = cluster.servers;
    const state: Buffer[] = [];
    await readArchive(
      (await cluster.fetch(server, 'snapshot')).body,
      async (chunk) => void state.push(Buffer.from(chunk)),
    );
    const filler = Buffer.alloc(MIB);
    randomFillSync(filler, 0, 8192);
    async function* chunks() {
      const real = Buffer.concat(state);
      yield real.subarray(0, 4 + real.readUInt32BE());
      yield Buffer.of(0x19, 0, 0, 1);
      for (let i = 0; i < 400; i++) yield filler;
    }
    const meta = { index: 1, term: 1, peers: [], configurationIndex: 1, timeMs: 0 };
    const body = await buffer(writeArchive({ ...meta, chunks, release() {} }));
    const response = await cluster.fetch(server, 'snapshot', { method: 'PUT', body });
    await expectServing(cluster);
    expect(await response.text()).toMatch(/a record of 419430401 bytes exceeds .* limits.kv_max_value_size/);
    await server.crash();
    server.start();
    await cluster.waitUntilReady();
    await expectServing(cluster);
  });
});
