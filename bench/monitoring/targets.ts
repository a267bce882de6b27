/**
 * The monitoring workload: one service name per host, each with an HTTP check, registered through the gateway
 * of a fresh cluster and discovered by two real Prometheus servers. It covers their start, a reload, the expiry of
 * their watches and a restart of the gateway, while a bystander opens new connections. Linux only.
 *
 * npm run bench:targets -- [--targets 1000] [--mode open] [--seconds 120] [--connections 16]
 *   [--consul PROGRAM] [--baseline RELEASE] [--busy] [--exporter PROGRAM] [--processes 1] [--steady | --without PART|each]
 *   [--one-service [--lookups]]
 *
 * By default it runs 1,000 and 10,000 targets in the mode `secured`, with the settings from `init` and HTTPS.
 * `--consul` repeats each run with Consul, behind nginx if that is installed, and `--baseline` with an earlier
 * release. That runs at the same time, which is fairer for CPU time and distorts latency. With both flags, all three run in turn.
 * `--busy` lets a busy loop compete for each core.
 * `--exporter` names consul_exporter, and measures scrapes of health metrics instead of discovery: the gateway's
 * endpoint for Proconsul, the exporter for Consul. Scrapes are uncompressed, 15 s apart, and must contain every instance.
 * `--processes 0` gives the gateway one process per core.
 * `--steady` measures only the steady state, with all products at once.
 * At 10,000 targets, Consul beside two other clusters saturates two cores.
 * `--without` measures how much of the steady state's usage a part costs: tls, acls, settings,
 * second-prometheus, handshakes or watches. It may be repeated. Two parts take five minutes per product.
 * `--one-service` registers one service with an instance on each of 10,000 nodes instead, and measures the steady state with
 * one status change per second. With `--seconds 60`, a product takes under three minutes.
 * `--lookups` then measures the first DNS lookup after a change instead, by default with 4,000 instances, in one minute.
 * PROCONSUL_PROMETHEUS names the Prometheus binary. Without HTTPS, each server opens one connection per target
 * (`ulimit -n`).
 *
 * It exits with status 1 if this build loses a target, fails a request outside the restart, or has an outage or election.
 */

import { availableParallelism } from 'node:os';
import { Worker } from 'node:worker_threads';
import { findPrometheus } from '../../test/e2e/tools.ts';
import { baselineBuild } from '../../test/releases.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { isNginxInstalled } from '../harness/nginx.ts';
import { measureScrapes } from './health-scrapes.ts';
import type { MonitoredOptions } from './monitored-cluster.ts';
import { measureChanges, measureLookups } from './one-service.ts';
import { PARTS, printSteadyUsage, printSubtraction } from './subtraction.ts';
import {
  type DiscoveryOptions,
  discover,
  FAULTS,
  printRow,
  type Report,
  reassign,
  startWorkload,
} from './targets-workload.ts';

const flags = parseFlags({
  targets: { type: 'string', multiple: true },
  mode: { type: 'string', multiple: true, default: ['secured'] },
  // Prometheus renews each blocking query after two minutes.
  seconds: { type: 'string', default: '120' },
  connections: { type: 'string', default: '16' },
  processes: { type: 'string', default: '1' },
  consul: { type: 'string' },
  baseline: { type: 'string' },
  exporter: { type: 'string' },
  busy: { type: 'boolean' },
  'one-service': { type: 'boolean' },
  lookups: { type: 'boolean' },
  steady: { type: 'boolean' },
  without: { type: 'string', multiple: true },
});
const isOneService = flags['one-service'] === true;
const oneServiceSize = flags.lookups ? '4000' : '10000';
const sizes = (flags.targets ?? (isOneService ? [oneServiceSize] : ['1000', '10000'])).map((text) =>
  positiveInteger('targets', text),
);
const steadyMs = positiveInteger('seconds', flags.seconds) * 1000;
const connections = positiveInteger('connections', flags.connections);
if (flags.mode.some((mode) => mode !== 'open' && mode !== 'secured'))
  exitWithUsageError('--mode must be open or secured');
if (flags.exporter !== undefined && flags.baseline !== undefined)
  exitWithUsageError('give either --exporter or --baseline');
const parts = flags.without?.flatMap((name) =>
  name === 'each'
    ? PARTS
    : (PARTS.find((part) => part === name) ??
      exitWithUsageError(`--without must be each or one of ${PARTS.join(', ')}`)),
);
const isSteadyOnly = flags.steady || parts !== undefined;
if (flags.steady && parts !== undefined) exitWithUsageError('give either --steady or --without');
if (isSteadyOnly && (flags.exporter !== undefined || flags.mode.includes('open')))
  exitWithUsageError('--steady and --without exclude --exporter and --mode open');
if (flags.lookups && !isOneService) exitWithUsageError('--lookups needs --one-service');
if (isOneService && (isSteadyOnly || flags.exporter !== undefined))
  exitWithUsageError('--one-service excludes --steady, --without and --exporter');
const release = flags.baseline === undefined ? undefined : baselineBuild(flags.baseline);
const prometheusProgram = flags.lookups ? '' : (findPrometheus() ?? '');
if (prometheusProgram === '' && !flags.lookups)
  exitWithUsageError('set PROCONSUL_PROMETHEUS to a Prometheus binary with promtool beside it');
if (flags.consul !== undefined && !isNginxInstalled())
  console.log(
    "nginx is not installed (set NGINX to its path): Prometheus asks one of Consul's servers, which is not restarted",
  );

if (flags.busy)
  for (let core = 0; core < availableParallelism(); core++) new Worker('for (;;);', { eval: true }).unref();

for (const targets of sizes) {
  if (isSteadyOnly) {
    await compareSteadyStates(targets);
    continue;
  }
  for (const mode of flags.mode) {
    const [own, ...peers] = await measureAll(targets, mode === 'secured');
    const names = [flags.baseline, flags.consul && 'Consul'].flatMap((name) => (name ? [name, 'ratio'] : []));
    printRow(`${targets} targets, ${mode}`, ['Proconsul', ...names]);
    const digits = flags.lookups ? 2 : 1;
    for (const [name, value] of own) {
      const comparisons = peers
        .map((peer) => peer.get(name))
        .flatMap((other) => [
          other?.toFixed(digits) ?? '-',
          other ? (value / other).toFixed(value < other / 10 ? 3 : 2) : '-',
        ]);
      printRow(`  ${name}`, [value.toFixed(digits), ...comparisons]);
    }
    if (Object.values(FAULTS).some((name) => (own.get(name) ?? 0) !== 0)) process.exitCode = 1;
  }
}

async function compareSteadyStates(targets: number): Promise<void> {
  const options = {
    targets,
    connections,
    steadyMs,
    prometheus: prometheusProgram,
    isSecured: true,
    gatewayProcesses: flags.processes,
  };
  const products = {
    Proconsul: {},
    ...(release && { [`Baseline ${flags.baseline}`]: { release } }),
    ...(flags.consul && { Consul: { consul: flags.consul } }),
  };
  if (parts === undefined) return printSteadyUsage(products, options);
  for (const [name, product] of Object.entries(products))
    await printSubtraction(name, parts, { ...options, ...product });
}

/** @returns the reports of this build, the baseline and Consul, as far as they are wanted */
async function measureAll(targets: number, isSecured: boolean): Promise<[Report, ...Report[]]> {
  const { consul } = flags;
  if (release !== undefined && consul === undefined && !isOneService)
    return measureBothReleases(targets, isSecured);
  const ofConsul = consul === undefined ? [] : [await measure(targets, isSecured, { consul })];
  const own = await measure(targets, isSecured, {});
  const ofBaseline = release === undefined ? [] : [await measure(targets, isSecured, { release })];
  return [own, ...ofBaseline, ...ofConsul];
}

/** They run at the same time, because the machine's speed varies by more than they differ. */
async function measureBothReleases(targets: number, isSecured: boolean): Promise<[Report, Report]> {
  const { promise: bothReady, resolve } = Promise.withResolvers<void>();
  let waiting = 0;
  const beforeSteady = () => {
    if (++waiting === 2) resolve();
    return bothReady;
  };
  // A run that fails must not leave the other one waiting, or its processes running.
  const own = measure(targets, isSecured, { consul: undefined }, { beforeSteady }).finally(resolve);
  // Two mass failures at once would saturate the machine.
  const afterSteady = () => Promise.allSettled([own]);
  const peer = measure(targets, isSecured, { consul: undefined, release }, { beforeSteady, afterSteady });
  const runs = [own, peer.finally(resolve)] as const;
  await Promise.allSettled(runs);
  return Promise.all(runs);
}

async function measure(
  targets: number,
  isSecured: boolean,
  { consul, release }: Pick<MonitoredOptions, 'consul' | 'release'>,
  barriers: Pick<DiscoveryOptions, 'beforeSteady' | 'afterSteady'> = {},
): Promise<Report> {
  console.error(`  … starting ${consul ?? release?.root ?? 'Proconsul'}`);
  await using cleanup = new AsyncDisposableStack();
  const options = {
    consul,
    release,
    isSecured,
    targets,
    connections,
    gatewayProcesses: flags.processes,
    probesTurns: !flags.lookups,
  };
  if (flags.lookups) return await measureLookups(options, cleanup);
  if (isOneService)
    return await measureChanges({ ...options, prometheus: prometheusProgram, steadyMs }, cleanup);
  const workload = await startWorkload(options, cleanup);
  if (flags.exporter !== undefined) {
    const exporterProgram = consul === undefined ? undefined : flags.exporter;
    return await measureScrapes({ ...workload, exporterProgram }, cleanup);
  }
  await discover(workload, { ...barriers, prometheus: prometheusProgram, steadyMs });
  // Consul does not reassign services.
  if (consul === undefined) await reassign(workload);
  return workload.report;
}

function positiveInteger(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) exitWithUsageError(`--${flag} must be a positive integer`);
  return Number(text);
}
