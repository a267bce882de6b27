/**
 * Measures the saving of each response cache on its intended workload. Two secured clusters run from source, one of them
 * without the cache, and take the load in turns. Linux only.
 *
 * npm run bench:caches -- [--only NAME] [--rounds 3] [--seconds 1]
 *
 * NAME is a cache in caches-cases.ts, such as coalescing or query-results.
 */

import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startCluster } from '../../launch/local-cluster.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { requireMatches } from '../../test/sim/bugs.ts';
import { HIT_COUNTERS } from '../../test/sim/read-consistency/caches.ts';
import { SOURCE } from '../../test/sim/read-consistency/processes.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { median } from '../harness/workloads.ts';
import { CASES, type Case } from './caches-cases.ts';
import { populate, READER_TOKEN } from './caches-workloads.ts';

/** The CPU time that both clusters together spend warming up, so that a busy machine does not shorten it. */
const WARM_UP_US = 6_000_000;
/** Short turns expose both clusters to the same changes in the machine's speed. */
const TURN_MS = 100;
const HIT = 'The measured cache had a hit.';

if (process.platform !== 'linux') throw new Error('CPU time is read from /proc, which needs Linux');
const names = CASES.map(({ name }) => name);
const flags = parseFlags({
  only: { type: 'string', multiple: true, default: names },
  rounds: { type: 'string', default: '3' },
  seconds: { type: 'string', default: '1' },
});
if (!flags.only.every((name) => names.includes(name)))
  exitWithUsageError(`--only must be one of ${names.join(', ')}`);
const selected = CASES.filter(({ name }) => flags.only.includes(name));
for (const { name, off } of selected) requireMatches({ name, edits: off.edits ?? [] });

console.log(`CPU time of all processes per request: median (range) of ${flags.rounds} rounds`);
printRow('cache', 'on', 'off', 'saving');
for (const each of selected) await compare(each);

async function compare(subject: Case): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const starts = [
    start(subject, reportingHits(subject), cleanup),
    start(subject, subject.off, cleanup),
  ] as const;
  // If one fails, the other must still be registered for cleanup.
  await Promise.allSettled(starts);
  const [on, off] = await Promise.all(starts);
  const pids = [...on.pids, ...off.pids];
  const warmUs = cpuUs(pids) + WARM_UP_US;
  do await Promise.all([on.run(TURN_MS), off.run(TURN_MS)]);
  while (cpuUs(pids) < warmUs);
  const rounds: [number, number][] = [];
  while (rounds.length < Number(flags.rounds)) {
    const costs = [on.startRound(), off.startRound()] as const;
    for (let ms = 0; ms < Number(flags.seconds) * 1000; ms += 2 * TURN_MS)
      for (const side of [on, off]) await side.run(TURN_MS);
    rounds.push([costs[0](), costs[1]()]);
  }
  if (subject.purpose !== 'outages' && !on.hadHit()) throw new Error(`${subject.name} had no hit`);
  const cost = (side: 0 | 1) => `${median(rounds.map((costs) => costs[side])).toFixed(1)} µs`;
  const savings = rounds.map(([cached, uncached]) => Math.round(100 * (1 - cached / uncached)));
  printRow(
    subject.name,
    cost(0),
    cost(1),
    `${median(savings)} % (${Math.min(...savings)} to ${Math.max(...savings)})`,
  );
}

/** Logs the first hit, because a workload that misses the cache would make it look useless. */
function reportingHits({ name }: Case): Case['off'] {
  const edits = HIT_COUNTERS.filter((counter) => counter.name.replaceAll(' ', '-') === name).map(
    ({ before, file, when }) => ({
      file,
      find: before,
      replace: `if (!globalThis.hadHit && (${when})) { globalThis.hadHit = true; console.error('${HIT}'); } ${before}`,
    }),
  );
  return { edits };
}

async function start(subject: Case, variant: Case['off'], cleanup: AsyncDisposableStack) {
  const { name, via } = subject;
  const [gatewayDnsPort = 0] = await freePorts(1);
  let hadHit = false;
  const cluster = cleanup.use(
    await startCluster({
      release: SOURCE,
      isSecured: true,
      servers: 1,
      clients: via === 'client' ? 1 : 0,
      hasGateway: via === 'gateway',
      settings: { ...variant.settings },
      gatewayEnv: {
        GATEWAY_DNS_LISTEN: `127.0.0.1:${gatewayDnsPort}`,
        GATEWAY_DNS_TOKEN: READER_TOKEN,
        ...variant.gatewayEnv,
      },
      env: {
        NODE_COMPILE_CACHE: join(tmpdir(), 'node-compile-cache'),
        NODE_OPTIONS: `--import=${import.meta.resolve('./caches-preload.ts')}`,
        PROCONSUL_PATCH: JSON.stringify({ name, edits: variant.edits ?? [] }),
      },
      onOutput(_, text) {
        hadHit ||= text.includes(HIT);
      },
    }),
  );
  const server = await cluster.leader();
  const agent = cluster.clients[0] ?? server;
  const url = new URL((cluster.gateways[0] ?? agent).url);
  const site = {
    cluster,
    server,
    url,
    dnsPort: via === 'gateway' ? gatewayDnsPort : agent.ports.dns,
    cleanup,
  };
  await populate(site, subject.instances);
  const run = await subject.workload(site);
  const pids = cluster.processes().map(({ pid }) => pid);
  const usage = () => cpuUs(pids);
  let requests = 0;
  return {
    pids,
    hadHit: () => hadHit,
    async run(durationMs: number) {
      requests += await run(durationMs);
    },
    /** @returns a function that gives the cost per request since this call */
    startRound() {
      const before = usage();
      requests = 0;
      return () => {
        if (requests === 0) throw new Error(`${name}: no request completed`);
        return (usage() - before) / requests;
      };
    },
  };
}

function printRow(name: string, on: string, off: string, saving: string): void {
  console.log(`${name.padEnd(20)}${on.padStart(12)}${off.padStart(12)}   ${saving}`);
}
