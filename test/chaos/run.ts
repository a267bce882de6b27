/**
 * One run: starts the servers, records a workload under faults, heals the cluster and reads the final state.
 */

import { messageOf } from '../../shared/errors.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import { atRate, runFor } from '../timing.ts';
import { Cluster } from './cluster.ts';
import { DenialClient } from './denials.ts';
import { Connections } from './exchange.ts';
import { type FaultStep, injectFaults } from './faults.ts';
import { readHeavily } from './heavy-readers.ts';
import { runKvClient, sendKv, type Workload } from './kv-clients.ts';
import { runLockClient } from './lock-clients.ts';
import type { Network } from './network.ts';
import { runReader } from './readers.ts';
import { Recorder } from './recorder.ts';
import type { RunHistory } from './run-history.ts';
import {
  AgentServiceClient,
  catalogRequest,
  hasAllowedState,
  parseCatalog,
  runCatalogClient,
} from './service-clients.ts';
import type { SlowDisks } from './slow-disks.ts';
import { targetOf } from './target.ts';
import { startWatchGroups, type WatchGroup } from './watchers.ts';

export interface RunOptions {
  readonly seed: number;
  readonly servers: number;
  readonly through: 'gateway' | 'servers';
  /** Undefined runs until the steps end. */
  readonly durationMs: number | undefined;
  readonly steps: Iterable<FaultStep>;
  readonly network: Network | undefined;
  readonly disks: SlowDisks | undefined;
  /** Whether clients continuously list thousands of keys. */
  readonly hasHeavyReaders: boolean;
  /** The directory for server and gateway logs. */
  readonly logs: string | undefined;
  readonly onProgress?: (recorder: Recorder) => void;
  /** Ends the run early. The partial history is still verified. */
  readonly signal?: AbortSignal;
}

export interface RunResult {
  readonly history: RunHistory;
  /** Processes that exited unexpectedly. */
  readonly crashes: readonly string[];
  readonly reasons: ReadonlyMap<string, number>;
}

const KV_CLIENTS = 4;
const CATALOG_CLIENTS = 2;
const LOCK_CLIENTS = 3;
const WATCHERS = 3;
const AGENT_SERVICES = 4;
const PROGRESS_MS = 5000;
/** A gateway retries for up to 10 s, so its clients need a longer timeout. */
const TIMEOUT_MS = { gateway: 12_000, servers: 4000 };
const SETTLE_MS = 30_000;

/** @throws Error if the servers fail to start or to recover; all processes are stopped first */
export async function runChaos(options: RunOptions): Promise<RunResult> {
  const { disks, servers, through, network, logs } = options;
  const cluster = await Cluster.start({ disks, servers, network, logs, hasGateway: through === 'gateway' });
  using connections = new Connections();
  try {
    await cluster.untilReady();
    return await record(options, cluster, connections);
  } finally {
    await cluster.stop();
  }
}

async function record(options: RunOptions, cluster: Cluster, connections: Connections): Promise<RunResult> {
  const { seed, servers, through, durationMs, onProgress } = options;
  const stopping = new AbortController();
  if (options.hasHeavyReaders) {
    const election = await readHeavily(cluster, stopping.signal);
    if (election !== undefined) cluster.crashes.push(election);
  }
  const random = new SeededRandom(seed);
  const recorder = new Recorder();
  const target = targetOf(connections, cluster.urls(), random);
  const workload: Workload = {
    target,
    recorder,
    random,
    timeoutMs: TIMEOUT_MS[through],
    stop: stopping.signal,
  };
  const agentClients = Array.from({ length: AGENT_SERVICES }, (_, i) => new AgentServiceClient(workload, i));
  const watches = startWatchGroups(workload, WATCHERS);
  using _progress = atRate(PROGRESS_MS, () => onProgress?.(recorder));
  const impatient = cluster.gateways[1];
  const denials = new DenialClient(workload, (exchange) =>
    impatient === undefined ? target.send(exchange) : connections.send(impatient.url, exchange),
  );
  const clients = Promise.all([
    startClients(workload, agentClients),
    runReader(workload, cluster, connections),
    denials.run(),
  ]);
  // Stop at a crash, so that later events do not obscure it.
  const isOver = () =>
    stopping.signal.aborted || options.signal?.aborted === true || cluster.crashes.length > 0;
  const faults = injectFaults(
    { cluster, disks: options.disks, network: options.network, recorder, random: new SeededRandom(seed + 1) },
    stoppable(options.steps, isOver),
    durationMs ?? Number.POSITIVE_INFINITY,
  );
  try {
    // A client that throws ends the run at once.
    await Promise.race([Promise.all([faults, runFor(durationMs ?? 0, isOver)]), clients]);
    stopping.abort();
    await clients;
    return {
      history: {
        seed,
        servers,
        through,
        ...(await readBack(cluster, workload, watches, agentClients, denials)),
        operations: recorder.operations,
        holds: recorder.holds,
        reads: recorder.reads,
        faults: recorder.faults,
        failed: recorder.failed,
      },
      crashes: cluster.crashes,
      reasons: recorder.reasons,
    };
  } finally {
    stopping.abort();
    for (const group of watches) group.end();
    // Wait for pending faults, which would otherwise restart servers after the shutdown.
    await Promise.allSettled([faults, clients]);
  }
}

async function startClients(workload: Workload, agentClients: readonly AgentServiceClient[]): Promise<void> {
  const start = (count: number, first: number, run: (workload: Workload, client: number) => Promise<void>) =>
    Array.from({ length: count }, (_, i) => run(workload, first + i));
  await Promise.all([
    ...start(KV_CLIENTS, 0, runKvClient),
    ...start(CATALOG_CLIENTS, 10, runCatalogClient),
    ...start(LOCK_CLIENTS, 20, runLockClient),
    ...agentClients.map((client) => client.run()),
  ]);
}

function* stoppable(steps: Iterable<FaultStep>, isOver: () => boolean): Generator<FaultStep> {
  for (const step of steps) {
    if (isOver()) return;
    yield step;
  }
}

const LAST_CLIENT = 99;

/** After recovery, reads every key once more and waits for watchers and agents to converge. */
async function readBack(
  cluster: Cluster,
  workload: Workload,
  watches: readonly WatchGroup[],
  agentClients: readonly AgentServiceClient[],
  denials: DenialClient,
): Promise<Pick<RunHistory, 'watches' | 'agentServices' | 'denials' | 'expiredSessions'>> {
  try {
    await cluster.untilReady();
  } catch (error) {
    // The recorded history is still worth verifying.
    cluster.crashes.push(`the cluster did not recover: ${error instanceof Error ? error.message : error}`);
    return { watches: [], agentServices: [] };
  }
  const keys = new Set(workload.recorder.operations.map(({ key }) => key));
  for (const key of keys) await readOnce(workload, key);
  if (cluster.gateways.length > 0) await Promise.all(agentClients.map((client) => client.settle()));
  const finished = await Promise.all(watches.map((group) => group.finish(SETTLE_MS)));
  return {
    watches: finished,
    agentServices: await untilConverged(agentClients),
    denials: await denials.results(),
    expiredSessions: await untilExpired(workload),
  };
}

/** @returns the number of abandoned sessions, once none of them exists */
async function untilExpired({
  recorder: { abandonedSessions },
  target,
  timeoutMs,
}: Workload): Promise<number> {
  await eventually(async () => {
    const listed = await target.send({ method: 'GET', path: '/v1/session/list', timeoutMs });
    return (
      listed.kind === 'answered' &&
      listed.status === 200 &&
      !abandonedSessions.some((id) => listed.text.includes(id))
    );
  }, 'the abandoned sessions to expire');
  return abandonedSessions.length;
}

async function readOnce(workload: Workload, key: string): Promise<void> {
  const { recorder, target, random, timeoutMs } = workload;
  const input = { kind: 'get', isConsistent: true } as const;
  const read = async () => {
    const output = key.startsWith('service/')
      ? (
          await recorder.operation(
            { client: LAST_CLIENT, key, input },
            () => target.send({ ...catalogRequest(key.slice('service/'.length), input, random), timeoutMs }),
            (status, text) => parseCatalog(input, status, text),
          )
        ).output
      : await sendKv(workload, LAST_CLIENT, key, input);
    return output !== undefined;
  };
  // A read throws only for a response that a correct server never sends, which must not be retried.
  const abort = (error: unknown) => Promise.reject(new AbortPolling(messageOf(error)));
  await eventually(() => read().catch(abort), `${key} to be read after all faults were healed`);
}

function untilConverged(clients: readonly AgentServiceClient[]): Promise<RunHistory['agentServices']> {
  const until = performance.now() + SETTLE_MS;
  return eventually(async () => {
    const services = await Promise.all(clients.map((client) => client.result()));
    return (services.every(hasAllowedState) || performance.now() > until) && services;
  }, 'the agent services to converge');
}
