/**
 * What one of Prometheus's watches costs the gateway and the servers of a secured cluster, beside a bare `node:http2` server.
 * Each service has one instance and one watch. Linux only.
 *
 * npm run bench -- watch-cost [--watches 5000] [--rounds 3] [--baseline RELEASE]
 *
 * A *read* is the request without an index that precedes a watch. A *renewal* is a wait that expires unchanged, with the
 * request that began it. The waits are spread, so that 500 expire per second. Figures are medians of the rounds.
 */

import { once } from 'node:events';
import { type ClientHttp2Stream, connect, constants } from 'node:http2';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { startProcess } from '../../launch/process.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { baselineBuild, type ReleaseBuild } from '../../test/releases.ts';
import { parseFlags } from '../harness/flags.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { preciseCpuUs } from '../harness/process-usage.ts';
import { createToken } from '../harness/targets-cluster.ts';
import { TAG } from '../monitoring/discoverers.ts';
import { startMonitoredCluster } from '../monitoring/monitored-cluster.ts';
import { printRow, RULES } from '../monitoring/targets-workload.ts';

/** The processes of each column. */
type Roles = Readonly<Record<string, readonly number[]>>;

const flags = parseFlags({
  watches: { type: 'string', default: '5000' },
  rounds: { type: 'string', default: '3' },
  baseline: { type: 'string' },
});
const watches = Number(flags.watches);
const RENEWALS_PER_SECOND = 500;
/** Servers end waits in groups this far apart. */
const GROUP_MS = 250;
const BATCH = 100;
const BODY_BYTES = 1500;
const PROBE = `--expose-gc --import ${new URL('./heap-probe.mjs', import.meta.url)}`;

let heaps: number[] = [];
const onOutput = (text: string) => {
  for (const [, bytes] of text.matchAll(/live heap: (\d+)/g)) heaps.push(Number(bytes));
};
/** Samples by row and column. */
const table = new Map<string, Map<string, number[]>>();

await measureCluster(undefined);
if (flags.baseline !== undefined) await measureCluster(baselineBuild(flags.baseline));
printRow('per watch', [...([...table.values()][0]?.keys() ?? [])]);
for (const [row, columns] of table)
  printRow(
    `  ${row}`,
    [...columns.values()].map(
      (samples) => samples.sort((a, b) => a - b)[samples.length >> 1]?.toFixed(0) ?? '',
    ),
  );

async function measureCluster(release: ReleaseBuild | undefined): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const probe = { nodeOptions: PROBE, onOutput };
  const options = { release, probe, isSecured: true, maxConnections: 0, gatewayProcesses: '1' };
  const cluster = await startMonitoredCluster(options, cleanup);
  const { url } = cluster.frontEnd;
  const token = await createToken(cluster, 'watches', RULES);
  const Check = { TTL: '1h', Status: 'passing' };
  const body = (n: number) =>
    Buffer.from(JSON.stringify({ Name: `host-${n}`, Tags: [TAG], Address: '127.0.0.1', Port: 1, Check }));
  const request = (n: number) => httpRequestBytes('PUT', url, '/v1/agent/service/register', body(n), token);
  await runHttpLoad({ url, connections: 16, requests: watches, request });
  const prefix = release === undefined ? '' : 'old ';
  await measure(url, token, {
    [`${prefix}gateway`]: cluster.frontEnd.pids(),
    [`${prefix}servers`]: cluster.servers.map(({ process }) => process.pid),
  });
  if (release !== undefined) return;
  const files = ['cert.pem', 'key.pem'].map((name) => join(cluster.caFile ?? '', '..', name));
  const args = [join(import.meta.dirname, 'http2-floor.ts'), ...files, `${BODY_BYTES}`];
  const floor = startProcess({ name: 'floor', args, env: { NODE_OPTIONS: PROBE }, onOutput });
  cleanup.defer(() => floor.stop());
  const port = await eventually(() => /^\d+/.exec(floor.output())?.[0]);
  await measure(new URL(`https://127.0.0.1:${port}`), token, { floor: [floor.pid] });
}

async function measure(url: URL, token: string, roles: Roles): Promise<void> {
  const session = connect(url, { maxSessionMemory: 1000 });
  await once(session, 'remoteSettings');
  const send = (n: number, blocking = '') =>
    session.request({
      ':path': `/v1/health/service/host-${n}?${blocking}stale=&tag=${TAG}`,
      'x-consul-token': token,
      'accept-encoding': 'gzip',
      'user-agent': 'Prometheus',
    });
  const indexOf = async (stream: ClientHttp2Stream): Promise<string> => {
    const [[fields]] = await Promise.all([once(stream, 'response'), once(stream.resume(), 'end')]);
    if (fields[':status'] !== 200) throw new Error(`a request got status ${fields[':status']}`);
    return fields['x-consul-index'];
  };
  const all = Array.from({ length: watches }, (_, n) => n);
  /** Node.js closes a session that has thousands of unsent frames. */
  const inBatches = async <T>(work: (n: number) => T): Promise<T[]> => {
    const results: T[] = [];
    for (const n of all) if (results.push(work(n)) % BATCH === 0) await sleep(1);
    return results;
  };
  /** Its request follows those that have been sent, and then the servers get time for them. */
  const settle = () => indexOf(send(0)).then(() => sleep(500));
  for (let round = 0; round < Number(flags.rounds); round++) {
    const indexes = await timed('read, µs', roles, () =>
      inBatches((n) => indexOf(send(n))).then((each) => Promise.all(each)),
    );
    const watch = (n: number, waitMs: number) => send(n, `index=${indexes[n]}&wait=${waitMs}ms&`);
    const before = await liveHeaps(roles);
    const streams = await timed('opening, µs', roles, async () => {
      const opened = await inBatches((n) => watch(n, 120_000).on('error', () => undefined));
      return settle().then(() => opened);
    });
    for (const [role, bytes] of await liveHeaps(roles))
      note('live heap, bytes', role, (bytes - (before.get(role) ?? 0)) / watches);
    await timed('cancelling, µs', roles, async () => {
      await inBatches((n) => streams[n]?.close(constants.NGHTTP2_CANCEL));
      await settle();
    });
    const groupSize = (RENEWALS_PER_SECOND * GROUP_MS) / 1000;
    const renew = (n: number) =>
      sleep(Math.floor(n / groupSize) * GROUP_MS).then(() => indexOf(watch(n, 500)));
    await timed('renewal, µs', roles, () => Promise.all(all.map(renew)));
  }
  session.destroy();
}

async function timed<T>(row: string, roles: Roles, work: () => Promise<T>): Promise<T> {
  const starts = Object.entries(roles).map(([role, pids]) => ({ role, pids, startUs: preciseCpuUs(pids) }));
  const result = await work();
  for (const { role, pids, startUs } of starts) note(row, role, (preciseCpuUs(pids) - startUs) / watches);
  return result;
}

async function liveHeaps(roles: Roles): Promise<Map<string, number>> {
  const byRole = new Map<string, number>();
  for (const [role, pids] of Object.entries(roles)) {
    heaps = [];
    for (const pid of pids) process.kill(pid, 'SIGWINCH');
    await eventually(() => heaps.length === pids.length, 'the heap sizes');
    byRole.set(
      role,
      heaps.reduce((sum, bytes) => sum + bytes, 0),
    );
  }
  return byRole;
}

function note(row: string, column: string, value: number): void {
  const columns = table.get(row) ?? new Map<string, number[]>();
  table.set(row, columns.set(column, [...(columns.get(column) ?? []), value]));
}
