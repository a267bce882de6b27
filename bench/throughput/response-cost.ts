/**
 * CPU time per response over TLS, by size and protocol, at a gateway and at a server. Each of 8 callers reads its own URL.
 * With a baseline, both clusters share a core and take alternating slices, and a row has the median ratio of adjacent ones.
 *
 * npm run bench -- responses [--baseline RELEASE|COMMIT] [--slices 15] [--only TEXT]
 */

import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { Agent, get } from 'node:https';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { type ClusterOptions, startCluster } from '../../launch/local-cluster.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { baselineBuild } from '../../test/releases.ts';
import { parseFlags } from '../harness/flags.ts';
import { shareOneCore } from '../harness/pairs.ts';
import { preciseCpuUs } from '../harness/process-usage.ts';
import { median } from '../harness/workloads.ts';

interface Target {
  readonly pid: number;
  readonly open: (path: string) => Promise<[status: number | undefined, body: Readable]>;
}

const CALLERS = 8;
/** The path, and the requests of one caller in a slice. */
const SIZES = {
  '200 B': ['kv/100?', 100],
  '40 kB': ['kv/30000?', 30],
  '530 kB': ['kv/400000?', 5],
  '4 MB': ['kv/tree?recurse', 1],
} as const;

const flags = parseFlags({
  baseline: { type: 'string' },
  slices: { type: 'string', default: '15' },
  only: { type: 'string', default: '' },
});

await using cleanup = new AsyncDisposableStack();
const sides = [await start({})];
if (flags.baseline !== undefined) sides.push(await start({ release: baselineBuild(flags.baseline) }));
cleanup.use(shareOneCore([...new Set(sides.flatMap((side) => [...side.values()].map(({ pid }) => pid)))]));
printRow('CPU time per response, µs', 'this build', flags.baseline ?? '');
for (const name of sides[0]?.keys() ?? [])
  for (const [size, [path, requests]] of Object.entries(SIZES)) {
    const row = `${name}, ${size}`;
    if (!row.includes(flags.only)) continue;
    const runs = sides
      .flatMap((side) => side.get(name) ?? [])
      .map((target) => ({ target, us: [] as number[] }));
    // The first half warms up.
    for (let i = -Number(flags.slices); i < Number(flags.slices); i++)
      for (const { target, us } of runs) {
        const cost = await slice(target, path, requests);
        if (i >= 0) us.push(cost);
      }
    const [own = [], other] = runs.map(({ us }) => us);
    const ratio = other && median(own.map((us, i) => us / Number(other[i])));
    const change = ratio === undefined ? '' : `${(100 * (ratio - 1)).toFixed(1)} %`;
    printRow(row, ...runs.map(({ us }) => median(us).toFixed(0)), change);
  }

async function start(options: ClusterOptions): Promise<Map<string, Target>> {
  const cluster = cleanup.use(
    await startCluster({ ...options, servers: 1, isSecured: true, hasGateway: false }),
  );
  const server = await cluster.leader();
  const put = (key: string, bytes: number) =>
    cluster.fetch(server, `kv/${key}`, { method: 'PUT', body: randomBytes(bytes) });
  for (const bytes of [100, 30_000, 400_000]) await put(String(bytes), bytes);
  for (let i = 0; i < 100; i++) await put(`tree/${i}`, 30_000);
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_TLS_CERT: join(cluster.folder, 'init/server1/cert.pem'),
    GATEWAY_TLS_KEY: join(cluster.folder, 'init/server1/key.pem'),
  });
  gateway.start();
  const tls = { ca: cluster.readInitFile('client/ca.pem'), servername: 'server.dc1.consul' };
  const headers = { 'x-consul-token': cluster.token };
  const targets = new Map<string, Target>();
  for (const [part, { pid }, port] of [
    ['gateway', gateway.process, gateway.port],
    ['server', server.process, new URL(cluster.gatewayNodes[0] ?? '').port],
  ] as const) {
    const origin = `https://127.0.0.1:${port}`;
    const agent = new Agent({ ...tls, keepAlive: true });
    cleanup.defer(() => agent.destroy());
    const http1: Target['open'] = async (path) => {
      const [response] = await once(get(origin + path, { agent, headers }), 'response');
      return [response.statusCode, response];
    };
    await eventually(() => slice({ pid, open: http1 }, 'kv/100?', 1), `the ${part}`);
    targets.set(`${part}, HTTP/1.1`, { pid, open: http1 });
    let session: ReturnType<typeof connect> | undefined;
    cleanup.defer(() => session?.destroy());
    const http2: Target['open'] = async (path) => {
      // The windows are those of Go's client.
      session ??= connect(
        origin,
        { ...tls, settings: { initialWindowSize: 4 << 20 }, maxSessionMemory: 1000 },
        (opened) => opened.setLocalWindowSize(1 << 30),
      );
      const stream = session.request({ ':path': path, ...headers });
      return [(await once(stream, 'response'))[0][':status'], stream];
    };
    targets.set(`${part}, HTTP/2`, { pid, open: http2 });
  }
  return targets;
}

/** @returns the CPU time per request, in microseconds */
async function slice({ pid, open }: Target, path: string, requests: number): Promise<number> {
  const startUs = preciseCpuUs([pid]);
  const call = async (caller: number): Promise<void> => {
    for (let i = 0; i < requests; i++) {
      const [status, body] = await open(`/v1/${path}&caller=${caller}`);
      await once(body.resume(), 'end');
      if (status !== 200) throw new Error(`${path}: status ${status}`);
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, (_, caller) => call(caller)));
  return (preciseCpuUs([pid]) - startUs) / (CALLERS * requests);
}

function printRow(figure: string, ...cells: string[]): void {
  console.log((figure.padEnd(30) + cells.map((cell) => cell.padEnd(14)).join('')).trimEnd());
}
