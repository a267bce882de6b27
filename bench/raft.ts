/**
 * The Raft benchmark, which runs three durable servers as local processes.
 *
 * npm run bench:raft -- [--seconds 3] [--connections 64] [--keys 1000000] [--only puts] [--peer consul]
 *
 * `--only` selects parts:
 * - `puts`: throughput, latency and CPU time per write at the leader, with many connections and with one
 * - `failover`: time from killing the leader to the next successful write
 * - `snapshot`: writes `--keys` keys, then measures the longest serving pause during snapshots
 * - `restart`: restart time with that state plus 100,000 log entries
 * - `follower`: a new server catches up while the leader serves writes
 *
 * `--peer consul` repeats the run with three Consul servers. PROCONSUL_CONSUL names the binary.
 * `--peer etcd` repeats `puts` with three etcd members, over gRPC. PROCONSUL_ETCD names the binary.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { measureEtcd } from './etcd.ts';
import {
  measureFailover,
  measureFollower,
  measurePuts,
  measureRestart,
  measureSnapshot,
  type Report,
} from './raft-parts.ts';
import { type BenchPool, startConsul, startProconsul } from './raft-pool.ts';

const PARTS = ['puts', 'failover', 'snapshot', 'restart', 'follower'];

/** Matches the measurements for which a ratio is meaningful. */
const COMPARABLE = /^(?!fdatasync|put p50, one connection, less|automatic snapshots)/;

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '64' },
    keys: { type: 'string', default: '1000000' },
    only: { type: 'string', multiple: true, default: [] },
    peer: { type: 'string', multiple: true, default: [] },
  },
});
const parts = flags.only.length === 0 ? PARTS : flags.only;
const options = {
  seconds: Number(flags.seconds),
  connections: Number(flags.connections),
  keys: Number(flags.keys),
  progress: (line: string) => console.error(`  … ${line}`),
};
// With this threshold, log size triggers snapshots during the fill, while later entries stay in the log for
// the restart.
const SETTINGS = { snapshotThreshold: 150_000, snapshotInterval: '5s', raftMultiplier: 5 };

const peers = flags.peer.map((name) => {
  if (name !== 'consul' && name !== 'etcd') throw new Error('--peer must be consul or etcd');
  const variable = `PROCONSUL_${name.toUpperCase()}`;
  const program = process.env[variable];
  if (program === undefined) throw new Error(`set ${variable} to the ${name} binary`);
  return { name, program };
});

const own = await run('proconsul', (dataRoot) => startProconsul(dataRoot, SETTINGS));
print(own);
for (const { name, program } of peers) {
  if (name === 'etcd')
    console.log(`\netcd: three durable members, ${options.connections} concurrent gRPC calls at the leader`);
  const peer =
    name === 'etcd'
      ? await measureEtcd(program, options)
      : await run(name, (dataRoot) => startConsul(program, dataRoot, { ...SETTINGS, raftMultiplier: 1 }));
  print(peer);
  compare(own, peer, name);
}

async function run(name: string, start: (dataRoot: string) => Promise<BenchPool>): Promise<Report> {
  const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-bench-raft-'));
  const report: Report = new Map();
  const pool = await start(dataRoot);
  try {
    console.log(`\n${name}: three durable servers, ${options.connections} connections at the leader`);
    if (parts.includes('puts')) await measurePuts(pool, dataRoot, options, report);
    if (parts.includes('failover')) await measureFailover(pool, options, report);
    if (parts.some((part) => part !== 'puts' && part !== 'failover'))
      await measureSnapshot(pool, options, report);
    if (parts.includes('restart')) await measureRestart(pool, options, report);
    if (parts.includes('follower')) await measureFollower(pool, options, report);
  } finally {
    await pool.stop();
    rmSync(dataRoot, { recursive: true, force: true });
  }
  return report;
}

function print(report: Report): void {
  for (const [name, { value, unit }] of report)
    console.log(`${name.padEnd(52)} ${format(value).padStart(10)} ${unit}`);
}

function compare(ours: Report, theirs: Report, peer: string): void {
  console.log(`\nratio, proconsul to ${peer}`);
  for (const [name, { value }] of ours) {
    const other = theirs.get(name)?.value;
    if (COMPARABLE.test(name) && other !== undefined && other > 0)
      console.log(`${name.padEnd(52)} ${(value / other).toFixed(2).padStart(10)} ×`);
  }
}

function format(value: number): string {
  return value >= 100 ? value.toFixed(0) : value.toFixed(2);
}
