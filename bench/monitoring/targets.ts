/**
 * The monitoring workload: one service name per host, each with an HTTP check, registered through the gateway
 * of a fresh cluster and discovered by two real Prometheus servers. It covers their start, a reload, the expiry of
 * their watches and a restart of the gateway, while a bystander opens new connections. Linux only.
 *
 * npm run bench:targets -- [--targets 1000] [--mode open] [--seconds 120] [--connections 16]
 *   [--consul PROGRAM | --baseline RELEASE] [--exporter PROGRAM] [--processes 1]
 *
 * By default it runs 1,000 and 10,000 targets in the mode `secured`, with the settings from `init` and HTTPS.
 * `--consul` repeats each run with Consul, behind nginx if that is installed, and `--baseline` with an earlier
 * release, which runs at the same time.
 * `--exporter` names consul_exporter, and measures scrapes of health metrics instead of discovery: the gateway's
 * endpoint for Proconsul, the exporter for Consul.
 * `--processes 0` gives the gateway one process per core.
 * PROCONSUL_PROMETHEUS names the Prometheus binary. Without HTTPS, each server opens one connection per target
 * (`ulimit -n`).
 *
 * It exits with status 1 if this build loses a target, fails a request outside the restart, or has an outage or election.
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { LISTEN_BACKLOG } from '../../shared/node/dual-stack.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { findPrometheus } from '../../test/e2e/tools.ts';
import { baselineBuild } from '../../test/releases.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { isNginxInstalled } from '../harness/nginx.ts';
import { createToken } from '../harness/targets-cluster.ts';
import { measureScrapes } from './health-scrapes.ts';
import { type MonitoredOptions, startMonitoredCluster } from './monitored-cluster.ts';
import {
  type DiscoveryOptions,
  discover,
  FAULTS,
  type Report,
  reassign,
  register,
} from './targets-workload.ts';

const RULES = `service_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }
agent_prefix "" { policy = "read" }`;

const flags = parseFlags({
  targets: { type: 'string', multiple: true, default: ['1000', '10000'] },
  mode: { type: 'string', multiple: true, default: ['secured'] },
  // Prometheus renews each blocking query after two minutes.
  seconds: { type: 'string', default: '120' },
  connections: { type: 'string', default: '16' },
  processes: { type: 'string', default: '1' },
  consul: { type: 'string' },
  baseline: { type: 'string' },
  exporter: { type: 'string' },
});
const sizes = flags.targets.map((text) => positiveInteger('targets', text));
const steadyMs = positiveInteger('seconds', flags.seconds) * 1000;
const connections = positiveInteger('connections', flags.connections);
if (flags.mode.some((mode) => mode !== 'open' && mode !== 'secured'))
  exitWithUsageError('--mode must be open or secured');
if (flags.consul !== undefined && flags.baseline !== undefined)
  exitWithUsageError('give either --consul or --baseline');
if (flags.exporter !== undefined && flags.baseline !== undefined)
  exitWithUsageError('give either --exporter or --baseline');
const release = flags.baseline === undefined ? undefined : baselineBuild(flags.baseline);
const prometheusProgram = findPrometheus() ?? '';
if (prometheusProgram === '')
  exitWithUsageError('set PROCONSUL_PROMETHEUS to a Prometheus binary with promtool beside it');
if (flags.consul !== undefined && !isNginxInstalled())
  console.log(
    "nginx is not installed (set NGINX to its path): Prometheus asks one of Consul's servers, which is not restarted",
  );

for (const targets of sizes) {
  for (const mode of flags.mode) {
    const [own, peer] = await measureBoth(targets, mode === 'secured');
    printRow(`${targets} targets, ${mode}`, ['Proconsul', flags.baseline ?? 'Consul', 'ratio']);
    for (const [name, value] of own) {
      const other = peer?.get(name);
      printRow(`  ${name}`, [
        value.toFixed(1),
        other?.toFixed(1) ?? '-',
        other ? (value / other).toFixed(value < other / 10 ? 3 : 2) : '-',
      ]);
    }
    if (Object.values(FAULTS).some((name) => (own.get(name) ?? 0) !== 0)) process.exitCode = 1;
  }
}

/** Two releases run at the same time, because the machine's speed varies by more than they differ. */
async function measureBoth(targets: number, isSecured: boolean): Promise<[Report, Report?]> {
  if (release === undefined) {
    const peer = flags.consul && (await measure(targets, isSecured, { consul: flags.consul }));
    const own = await measure(targets, isSecured, {});
    return peer ? [own, peer] : [own];
  }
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
  const cluster = await startMonitoredCluster(
    { consul, release, isSecured, maxConnections: targets + 5000, gatewayProcesses: flags.processes },
    cleanup,
  );
  const token = isSecured ? await createToken(cluster, 'targets', RULES) : '';
  const [port = 0] = await freePorts(1);
  const exporter = createServer((_, response) => response.end('ok\n'));
  const setExporter = async (isUp: boolean) => {
    if (isUp) await once(exporter.listen(port, '127.0.0.1', LISTEN_BACKLOG), 'listening');
    else exporter.close().closeAllConnections();
  };
  await setExporter(true);
  cleanup.defer(() => setExporter(false));

  const workload = { cluster, targets, token, report: new Map<string, number>() };
  await register(workload, port, connections);
  if (flags.exporter !== undefined) {
    const exporterProgram = consul === undefined ? undefined : flags.exporter;
    return await measureScrapes({ ...workload, exporterProgram }, cleanup);
  }
  const bystanderToken = isSecured ? await createToken(cluster, 'bystander', RULES) : '';
  await discover(workload, {
    ...barriers,
    bystanderToken,
    prometheus: prometheusProgram,
    steadyMs,
    setExporter,
  });
  // Consul does not reassign services.
  if (consul === undefined) await reassign(workload);
  return workload.report;
}

function positiveInteger(flag: string, text: string): number {
  if (!/^[1-9]\d*$/.test(text)) exitWithUsageError(`--${flag} must be a positive integer`);
  return Number(text);
}

function printRow(name: string, cells: readonly string[]): void {
  console.log(name.padEnd(38) + cells.map((cell) => cell.padStart(11)).join(''));
}
