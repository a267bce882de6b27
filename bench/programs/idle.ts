/**
 * CPU time and private memory of a client agent in an idle cluster. With `--consul`, a Consul cluster runs at the
 * same time. Linux only.
 *
 * npm run bench:idle -- [--seconds 60] [--consul PROGRAM]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { cpuUs, privateKib } from '../harness/process-usage.ts';
import { startTargetsCluster } from '../harness/targets-cluster.ts';

const flags = parseFlags({ seconds: { type: 'string', default: '60' }, consul: { type: 'string' } });
const periodMs = Number(flags.seconds) * 1000;
if (!(periodMs > 0)) exitWithUsageError('--seconds must be a positive number');

await using cleanup = new AsyncDisposableStack();
const clientPids: number[][] = [];
for (const consul of new Set([undefined, flags.consul])) {
  const { clients } = await startTargetsCluster({ consul, isSecured: false, maxConnections: 200 }, cleanup);
  clientPids.push(clients.map((client) => client.process.pid));
}
// Both runtimes collect the garbage of their startup some time after they become idle.
await sleep(periodMs);
const [own = {}, peer] = await Promise.all(clientPids.map(measure));
for (const [name, value] of Object.entries(own)) {
  const other = peer?.[name];
  const comparison = other ? `, Consul ${other.toFixed(1)}, ratio ${(value / other).toFixed(2)}` : '';
  console.log(`${name}: Proconsul ${value.toFixed(1)}${comparison}`);
}

/** @returns the means per agent */
async function measure(pids: readonly number[]): Promise<Record<string, number>> {
  const startUs = cpuUs(pids);
  await sleep(periodMs);
  const sizesKib = pids.map(privateKib);
  if (sizesKib.includes(0)) throw new Error('a client agent has exited');
  return {
    'CPU, ms/s': (cpuUs(pids) - startUs) / periodMs / pids.length,
    'private memory, MiB': sizesKib.reduce((sum, kib) => sum + kib) / 1024 / pids.length,
  };
}
