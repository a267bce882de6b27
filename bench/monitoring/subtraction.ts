/** Compares the steady state of the monitoring workload between products, or with and without one of its parts. */

import { setTimeout as sleep } from 'node:timers/promises';
import { mean } from '../harness/pairs.ts';
import { cpuUs, privateKib } from '../harness/process-usage.ts';
import { startBystander } from './bystander.ts';
import { startDiscoverers } from './discoverers.ts';
import {
  OPENING_MS,
  printRow,
  secondsUntil,
  startWorkload,
  type Workload,
  type WorkloadOptions,
} from './targets-workload.ts';

export const PARTS = ['tls', 'acls', 'settings', 'second-prometheus', 'handshakes', 'watches'] as const;
type Part = (typeof PARTS)[number];

interface Options extends WorkloadOptions {
  readonly prometheus: string;
  readonly steadyMs: number;
}

type Variant = Options & { readonly part?: Part | undefined };

/** Beside the whole workload. All six at once saturate two cores. */
const PARTS_AT_ONCE = 2;
const COLUMNS = ['leader', 'followers', 'clients', 'front end', 'total', 'memory'];
/** Keeps the variants' watches from expiring together, which would saturate the machine. Per 1,000 targets, and at most. */
const STAGGER_MS = { each: 15_000, max: 40_000 };

/** Prints the whole workload's usage, and by how much it exceeds that without each part. */
export async function printSubtraction(
  product: string,
  parts: readonly Part[],
  options: Options,
): Promise<void> {
  for (let first = 0; first < parts.length; first += PARTS_AT_ONCE) {
    const batch = parts.slice(first, first + PARTS_AT_ONCE);
    const [whole = [], ...others] = await measureTogether([
      options,
      ...batch.map((part) => ({ ...options, part })),
    ]);
    const costs = others.map((other) => whole.map((value, column) => value - (other[column] ?? 0)));
    printTable(options, [product, ...batch.map((part) => `cost of ${part}`)], [whole, ...costs]);
  }
}

export async function printSteadyUsage(
  products: Readonly<Record<string, Partial<Options>>>,
  options: Options,
): Promise<void> {
  const variants = Object.values(products).map((product) => ({ ...options, ...product }));
  printTable(options, Object.keys(products), await measureTogether(variants));
}

function printTable({ targets }: Options, names: readonly string[], rows: readonly number[][]): void {
  printRow(`${targets} targets: ms/s, private MiB`, COLUMNS);
  for (const [i, row] of rows.entries())
    printRow(
      `  ${names[i]}`,
      row.map((value) => value.toFixed(1)),
    );
}

/** The variants run side by side until the last has ended, because the machine's speed varies by more than they differ. */
async function measureTogether(variants: readonly Variant[]): Promise<number[][]> {
  await using cleanup = new AsyncDisposableStack();
  const runs = variants.map(async (variant, i) => {
    const { part, targets } = variant;
    await sleep(i * Math.min(STAGGER_MS.max, (STAGGER_MS.each * targets) / 1000));
    const without = part === 'tls' || part === 'acls' || part === 'settings' ? part : undefined;
    return steadyUsage(await startWorkload({ ...variant, without }, cleanup), variant, cleanup);
  });
  await Promise.allSettled(runs);
  return await Promise.all(runs);
}

/** @returns a value for each of `COLUMNS`, or NaN if a request failed or the leader changed */
async function steadyUsage(
  { bystanderToken, cluster, targets, token }: Workload,
  { part: without, prometheus, steadyMs }: Variant,
  cleanup: AsyncDisposableStack,
): Promise<number[]> {
  const count = without === 'watches' ? 0 : without === 'second-prometheus' ? 1 : 2;
  const discoverers = await startDiscoverers(prometheus, cluster, token, cleanup, count);
  await secondsUntil('discovery', async () =>
    (await discoverers.read()).every((each) => each.targets === targets),
  );
  const url = new URL('/v1/health/service/host-0', cluster.frontEnd.url);
  const bystander = cleanup.use(startBystander(url, bystanderToken, without === 'handshakes'));
  await bystander.excusing(() => sleep(OPENING_MS));

  const leader = await cluster.leader();
  const agents = [[leader], cluster.servers.filter((server) => server !== leader), cluster.clients];
  const columns = [
    ...agents.map((group) => group.map(({ process }) => process.pid)),
    cluster.frontEnd.pids(),
    cluster.pids(),
  ];
  const startUs = columns.map(cpuUs);
  const startMs = performance.now();
  const memoryMib = [];
  for (; performance.now() - startMs < steadyMs; await sleep(1000))
    memoryMib.push(cluster.pids().reduce((sum, pid) => sum + privateKib(pid), 0) / 1024);
  const used = columns.map((pids, i) => (cpuUs(pids) - (startUs[i] ?? 0)) / (performance.now() - startMs));
  const clients = [await bystander.take(), ...(await discoverers.read())];
  const failures = clients.reduce((sum, each) => sum + each.failures, 0);
  if (failures > 0 || (await cluster.leader()) !== leader) {
    console.error(
      `  ${failures} failed requests, or an election, at ${cluster.frontEnd.url}`,
      ...discoverers.errors(),
    );
    process.exitCode = 1;
    return COLUMNS.map(() => Number.NaN);
  }
  return [...used, mean(memoryMib)];
}
