/**
 * Starts a temporary cluster, and runs each workload through a server, a client agent and the gateway.
 *
 *   --seconds N                 Time per workload and target. Default: 2.5
 *   --connections N             Concurrent requests. Default: 64
 *   --only NAME                 catalog, health, kv-get, kv-put, register, dns-a or dns-srv. Repeatable
 *   --url URL[,DNSPORT]         Loads this gateway instead, with the token in CONSUL_HTTP_TOKEN
 *   --peer NAME=URL[,DNSPORT]   Also loads this agent, such as a Consul, without a token. Repeatable
 *   --consumers [--minutes N]   Measures the cost of counting lookups instead
 *
 * For Compose: npm run bench -- --url http://127.0.0.1:8500,8600
 *
 * The services, nodes and keys of a run have a random prefix that starts with `bench-`, which the token must be allowed to
 * write. They are removed afterwards, also after Ctrl-C. The writes can displace older entries from the cluster's change
 * history and undo window, so avoid a production cluster. For ten minutes, `doctor` lists the removed service as looked up.
 */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { startCluster } from '../launch/local-cluster.ts';
import { whenInterrupted } from '../launch/process.ts';
import { messageOf } from '../shared/errors.ts';
import { freePorts } from '../shared/testing/ports.ts';
import type { LoadResult } from './harness/http-load.ts';
import {
  fill,
  LEGEND,
  type LoadOptions,
  remove,
  requireInstances,
  type Target,
  WORKLOADS,
  type Workload,
} from './harness/workloads.ts';
import { compareCounting } from './throughput/consumers.ts';

/** Targets alternate in short turns, so that temporary background load affects them equally. */
const TURN_MS = 500;
const REPLICATION_MS = 1000;

const prefix = `bench-${randomBytes(4).toString('hex')}`;
const interruption = new AbortController();

try {
  const flags = readFlags();
  if (flags.consumers) await compareCounting(flags.only, Number(flags.minutes));
  else await run(flags);
} catch (error) {
  report(error);
}
process.exit();

async function run(flags: ReturnType<typeof readFlags>): Promise<void> {
  const peers = flags.peer.map(parsePeer);
  const gateway =
    flags.url === undefined ? undefined : parseTarget('gateway', flags.url, process.env.CONSUL_HTTP_TOKEN);
  whenInterrupted(() => interruption.abort(new Error('Interrupted')));
  await using cleanup = new AsyncDisposableStack();
  const targets = [...(gateway === undefined ? await startTargets(cleanup) : [gateway]), ...peers];
  for (const target of gateway === undefined ? peers : targets) {
    console.error(`Writing ${prefix}* to ${target.url.origin}…`);
    cleanup.defer(() => removeFrom(target));
    await fill(target.url, target);
  }
  await sleep(REPLICATION_MS);
  for (const target of targets) await requireInstances(target);

  console.log(`${LEGEND}\n`);
  if (gateway === undefined && peers.length === 0)
    console.log(
      "Ratios compare with Proconsul's own leader. To compare with Consul, as the README does, add --peer.",
    );
  console.log(
    `${flags.connections} connections, ${flags.seconds} s per row. Targets take turns, and a row shows the turn with the median rate.\n`,
  );
  printRow([
    'workload',
    'through',
    'req/s',
    'p50 ms',
    'p99 ms',
    targets.length === 1 ? '' : 'ratio of req/s',
  ]);
  const options = { connections: Number(flags.connections), durationMs: Number(flags.seconds) * 1000 };
  const workloads = WORKLOADS.filter(({ name }) => flags.only.length === 0 || flags.only.includes(name));
  for (const [at, workload] of workloads.entries()) {
    showProgress(`${workload.name} (${at + 1} of ${workloads.length})…`);
    const results = await measure(workload, targets, options).finally(() => showProgress(''));
    printResults(workload.name, results);
  }
}

function readFlags() {
  const { values } = parseArgs({
    options: {
      url: { type: 'string' },
      seconds: { type: 'string', default: '2.5' },
      connections: { type: 'string', default: '64' },
      peer: { type: 'string', multiple: true, default: [] },
      minutes: { type: 'string', default: '5' },
      consumers: { type: 'boolean', default: false },
      only: { type: 'string', multiple: true, default: [] },
    },
  });
  for (const name of ['seconds', 'connections', 'minutes'] as const)
    if (!(Number(values[name]) > 0)) throw new Error(`--${name} must be a positive number`);
  const unknown = values.only.find((only) => !WORKLOADS.some(({ name }) => name === only));
  if (unknown !== undefined && !values.consumers) throw new Error(`Unknown workload '${unknown}'`);
  if (!Number.isInteger(Number(values.connections))) throw new Error('--connections must be an integer');
  return values;
}

function parsePeer(text: string): Target {
  const [name, address = ''] = text.split(/=(.*)/s);
  return parseTarget(`peer:${name}`, address);
}

function parseTarget(name: string, address: string, token = ''): Target {
  const [, origin = '', dnsPort] = /^(https?:\/\/[^/,]+)\/?(?:,(\d+))?$/.exec(address) ?? [];
  if (!URL.canParse(origin))
    throw new Error(`'${address}' is not an address such as http://127.0.0.1:8500,8600`);
  return { name, url: new URL(origin), prefix, token, ...(dnsPort && { dnsPort: Number(dnsPort) }) };
}

/** @returns the leader, a client agent and the gateway of a new, filled cluster */
async function startTargets(cleanup: AsyncDisposableStack): Promise<Target[]> {
  console.error('Starting three durable servers, two client agents and a gateway…');
  const [dnsPort = 0] = await freePorts(1);
  const gatewayEnv = { GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}` };
  const cluster = cleanup.use(await startCluster({ servers: 3, clients: 2, gatewayEnv }));
  const server = await cluster.leader();
  const [client] = cluster.clients;
  if (client === undefined) throw new Error('the cluster is incomplete');
  const scope = { prefix, token: '' };
  await fill(new URL(server.url), scope);
  return [
    { ...scope, name: 'server', url: new URL(server.url), dnsPort: server.ports.dns },
    { ...scope, name: 'client', url: new URL(client.url), dnsPort: client.ports.dns },
    { ...scope, name: 'gateway', url: new URL(cluster.firstGateway.url), dnsPort },
  ];
}

async function removeFrom(target: Target): Promise<void> {
  try {
    await remove(target);
    console.error(`Removed ${prefix}* from ${target.url.origin}.`);
  } catch (cause) {
    report(
      new Error(`Any services, nodes and keys named ${prefix}* may remain at ${target.url.origin}`, {
        cause,
      }),
    );
  }
}

/** @returns each target's turn with the median rate, so that a rate and its latencies describe the same requests */
async function measure(
  workload: Workload,
  targets: readonly Target[],
  { connections, durationMs }: LoadOptions,
): Promise<(LoadResult & Target)[]> {
  const turn = { connections, durationMs: Math.min(TURN_MS, durationMs) };
  const turns = new Map(targets.map((target): [Target, LoadResult[]] => [target, []]));
  for (let round = 0; round * turn.durationMs < durationMs; round++)
    for (const target of round % 2 === 0 ? targets : targets.toReversed()) {
      interruption.signal.throwIfAborted();
      const result = await workload.run(target, turn);
      if (result !== undefined) turns.get(target)?.push(result);
    }
  return [...turns].flatMap(([target, results]) => {
    const middle = results.toSorted((a, b) => a.perSecond - b.perSecond)[results.length >> 1];
    return middle === undefined ? [] : { ...target, ...middle };
  });
}

/** Ratios are relative to the first peer, or else to the first target. */
function printResults(workload: string, results: readonly (LoadResult & Target)[]): void {
  const base = results.find(({ name }) => name.startsWith('peer:')) ?? results[0];
  if (base === undefined) printRow([workload, 'not measured: add the DNS port to --url, after a comma']);
  else
    for (const { name, p50, p99, perSecond } of results) {
      const ratio = results.length === 1 ? '' : `${(perSecond / base.perSecond).toFixed(2)} × ${base.name}`;
      printRow([workload, name, perSecond.toFixed(0), p50.toFixed(2), p99.toFixed(2), ratio]);
    }
}

function printRow(cells: readonly string[]): void {
  const widths = [10, 14, 9, 8, 8, 16];
  console.log(
    cells.map((cell, i) => (i < 2 ? cell.padEnd(widths[i] ?? 0) : cell.padStart(widths[i] ?? 0))).join(' '),
  );
}

/** In a file or pipe, the rows themselves show the progress. */
function showProgress(text: string): void {
  if (process.stderr.isTTY) process.stderr.write(`\r\x1b[K${text}`);
}

function report(error: unknown): void {
  const cause = error instanceof Error && error.cause !== undefined ? `: ${messageOf(error.cause)}` : '';
  console.error(messageOf(error) + cause);
  process.exitCode = 1;
}
