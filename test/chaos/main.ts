/**
 * `npm run chaos`: injects faults into real servers under a recorded workload, then verifies the history. See
 * `--help`.
 *
 * For partitions, the program creates network namespaces and re-executes itself inside them. The outer
 * process cleans up.
 */

import { spawn } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { printClusterLogs } from '../../launch/local-cluster.ts';
import { messageOf } from '../../shared/errors.ts';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import { doctorRule, observeRequests } from '../doctor-rule/processes.ts';
import { findPrometheus } from '../e2e/tools.ts';
import { secureAgents, TOKENS } from '../secured-config.ts';
import { runBrokenLinks } from './broken-links.ts';
import { runCutLinks } from './cut-links.ts';
import { FAULT_KINDS, type FaultKind, type FaultStep, randomFaults } from './faults.ts';
import { canMakeNamespaces, Network } from './network.ts';
import { AGENTS } from './outage/installation.ts';
import { outageReport, verifyOutage } from './outage/report.ts';
import { runOutage } from './outage/run.ts';
import { progressLine, summary, verdictLines } from './report.ts';
import { runChaos } from './run.ts';
import { readHistory, writeHistory } from './run-history.ts';
import { SCRIPTS } from './scripts.ts';
import { canSlowDisks, SlowDisks } from './slow-disks.ts';
import { verifyHistory } from './verify-history.ts';

const HELP = `Injects faults into real servers under load and verifies the recorded history.
Without --script or --no-heavy, extra clients continuously list tens of thousands of keys.

  npm run chaos -- [--servers 3|5] [--minutes M] [--seed S] [--faults kill,pause,cut,slow] [--through gateway|servers]
  npm run chaos -- --outage kill|pause [--minutes M] [--processes N]
  npm run chaos -- --broken-links
  npm run chaos -- --cut-links
  npm run chaos -- --check FILE

  --servers   number of servers (default: 3)
  --minutes   duration (default: 2; with --outage, the minimum time without a quorum, default 0)
  --seed      seed for faults and workload (default: from the clock)
  --faults    fault kinds (default: all available); cut requires network namespaces (iproute2, root),
              and slow, which delays every server's disk writes, Linux and a C compiler
  --no-secured
              runs without ACLs, TLS and gossip encryption
  --through   send requests through a gateway (default) or directly to random servers
  --script    ${Object.keys(SCRIPTS).join(', ')}: fixed faults instead of random ones
  --processes with --outage, the number of gateway processes (default: 2)
  --outage    cuts off the leader of a secured cluster, then kills or pauses all servers and restarts the gateway;
              checks DNS, Prometheus discovery and heartbeats; requires network namespaces
  --broken-links
              cuts one agent from its check targets and the gateway from another; checks DNS and Prometheus;
              requires network namespaces, nft, dig and Prometheus
  --cut-links cuts single links between servers, client agents and gateways; measures how long DNS, the catalog and
              connections take to recover; requires network namespaces and nft
  --keep      writes the history to this file even if all checks pass
  --logs      writes server and gateway logs to this directory
  --check     verifies a saved history

Exits with status 1 and saves the history if there is a violation, or with status 2 if the run itself failed.
`;

const { values } = parseArgs({
  allowNegative: true,
  options: {
    heavy: { type: 'boolean', default: true },
    secured: { type: 'boolean', default: true },
    servers: { type: 'string', default: '3' },
    minutes: { type: 'string' },
    outage: { type: 'string' },
    processes: { type: 'string', default: '2' },
    'broken-links': { type: 'boolean', default: false },
    'cut-links': { type: 'boolean', default: false },
    seed: { type: 'string' },
    faults: { type: 'string' },
    through: { type: 'string', default: 'gateway' },
    script: { type: 'string' },
    keep: { type: 'string' },
    logs: { type: 'string' },
    check: { type: 'string' },
    inside: { type: 'string' },
    help: { type: 'boolean', default: false },
  },
});
observeRequests();
try {
  if (values.help) process.stdout.write(HELP);
  else if (values.check !== undefined) process.exitCode = check(values.check);
  else if (values.outage !== undefined) process.exitCode = await startOutage(values.outage);
  else if (values['broken-links']) process.exitCode = await startBrokenLinks();
  else if (values['cut-links']) process.exitCode = await startCutLinks();
  else process.exitCode = await start();
} catch (error) {
  printClusterLogs();
  console.error(error instanceof Error ? error.message : error);
  process.exitCode = 2;
}
for (const report of doctorRule.reports) console.log(`doctor after a bad minute: ${report.split('\n')[0]}`);
try {
  doctorRule.verify();
} catch (error) {
  console.log(`VIOLATION ${messageOf(error)}`);
  process.exitCode = 1;
}

function check(file: string): number {
  const history = readHistory(file);
  const results = verifyHistory(history);
  console.log(`${summary(history)}\n${verdictLines(results)}`);
  return results.every(({ passed }) => passed) ? 0 : 1;
}

async function start(): Promise<number> {
  const servers = Number(oneOf('servers', values.servers, ['3', '5']));
  const through = oneOf('through', values.through, ['gateway', 'servers'] as const);
  const script = values.script === undefined ? undefined : SCRIPTS[values.script];
  if (values.script !== undefined && script === undefined)
    throw new Error(`there is no script ${values.script}`);
  const faults = script === undefined ? chosenFaults() : kindsIn(script);
  const seed = Number(values.seed ?? Date.now() % 1_000_000);
  const minutes = Number(values.minutes ?? 2);
  if (!Number.isInteger(seed) || !(minutes > 0)) throw new Error('--seed and --minutes must be numbers');
  if (faults.includes('cut') && values.inside === undefined)
    return runInside(servers, '--seed', String(seed));

  using _config = values.secured && !process.env.PROCONSUL_AGENT_CONFIG ? secureCluster() : undefined;
  using disks = faults.includes('slow') ? new SlowDisks() : undefined;
  const stop = new AbortController();
  // The signal can arrive twice: from the terminal and from the outer process.
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => stop.abort());
  console.log(`seed ${seed}: ${servers} servers, faults ${faults.join(', ')}, through the ${through}`);
  const { history, crashes, reasons } = await runChaos({
    seed,
    servers,
    through,
    durationMs: script === undefined ? minutes * 60_000 : undefined,
    hasHeavyReaders: values.heavy && script === undefined,
    steps: script ?? randomFaults(new SeededRandom(seed), faults),
    network: values.inside === undefined ? undefined : new Network(values.inside, servers),
    disks,
    logs: values.logs,
    onProgress: (recorder) => console.log(progressLine(recorder)),
    signal: stop.signal,
  });
  const results = verifyHistory(history);
  const passed = crashes.length === 0 && results.every((each) => each.passed);
  console.log(summary(history));
  for (const [reason, count] of [...reasons].sort(([, a], [, b]) => b - a).slice(0, 12)) {
    console.log(`  ${count} × ${reason}`);
  }
  for (const crash of crashes) console.log(`VIOLATION ${crash}`);
  console.log(verdictLines(results));
  const file = values.keep ?? (passed ? undefined : join(tmpdir(), `chaos-${seed}-${process.pid}.json`));
  if (file !== undefined) {
    writeHistory(file, history);
    console.log(`the history is in ${file}; npm run chaos -- --check ${file} verifies it again`);
  }
  return passed ? 0 : 1;
}

function secureCluster(): Disposable {
  process.env.PROCONSUL_GATEWAY_TOKEN = TOKENS.gateway;
  process.env.PROCONSUL_OPERATOR_TOKEN = TOKENS.management;
  return secureAgents();
}

async function startOutage(given: string): Promise<number> {
  const fault = oneOf('outage', given, ['kill', 'pause'] as const);
  const minutes = Number(values.minutes ?? 0);
  if (!(minutes >= 0)) throw new Error('--minutes must be a number');
  if (values.inside === undefined) return runInside(AGENTS.length);
  const network = new Network(values.inside, AGENTS.length);
  const run = await runOutage({
    network,
    fault,
    processes: Number(values.processes),
    phaseMs: (minutes * 60_000) / 3,
    logs: values.logs,
  });
  const results = verifyOutage(run);
  console.log(`${outageReport(run)}\n${verdictLines(results)}`);
  return results.every(({ passed }) => passed) ? 0 : 1;
}

async function startBrokenLinks(): Promise<number> {
  const prometheus = findPrometheus();
  if (prometheus === undefined) throw new Error('set PROCONSUL_PROMETHEUS to a Prometheus binary');
  if (values.inside === undefined) return runInside(AGENTS.length);
  const network = new Network(values.inside, AGENTS.length);
  const results = await runBrokenLinks({ network, prometheus, logs: values.logs });
  console.log(verdictLines(results));
  return results.every(({ passed }) => passed) ? 0 : 1;
}

async function startCutLinks(): Promise<number> {
  if (values.inside === undefined) return runInside(AGENTS.length);
  const network = new Network(values.inside, AGENTS.length);
  let status = 0;
  for await (const result of runCutLinks({ network, logs: values.logs })) {
    console.log(verdictLines([result]));
    if (!result.passed) status = 1;
  }
  return status;
}

/** Runs this program in new network namespaces and always removes them afterwards. */
async function runInside(agents: number, ...more: string[]): Promise<number> {
  using network = Network.create(agents);
  const args = ['netns', 'exec', network.hub, process.execPath, ...process.argv.slice(1)];
  args.push('--inside', network.hub, ...more);
  const child = spawn('ip', args, { stdio: 'inherit' });
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => void child.kill(signal));
  return await new Promise((resolve) => {
    child.once('error', () => resolve(2));
    child.once('exit', (code) => resolve(code ?? 2));
  });
}

function chosenFaults(): readonly FaultKind[] {
  if (values.faults === undefined) {
    const [canCut, canSlow] = [values.inside !== undefined || canMakeNamespaces(), canSlowDisks()];
    if (!canCut) console.log('skipping partitions: this process cannot create network namespaces');
    if (!canSlow) console.log('skipping slow disks: they need Linux and a C compiler');
    return FAULT_KINDS.filter((kind) => (kind !== 'cut' || canCut) && (kind !== 'slow' || canSlow));
  }
  return values.faults.split(',').map((kind) => oneOf('faults', kind, FAULT_KINDS));
}

function kindsIn(script: readonly FaultStep[]): readonly FaultKind[] {
  const used = new Set(script.flatMap(({ faults }) => faults.map(({ kind }) => kind)));
  return FAULT_KINDS.filter((kind) => used.has(kind));
}

function oneOf<T extends string>(name: string, value: string, allowed: readonly T[]): T {
  const found = allowed.find((each) => each === value);
  if (found === undefined) throw new Error(`--${name} must be one of ${allowed.join(', ')}, not ${value}`);
  return found;
}
