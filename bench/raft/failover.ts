/**
 * The pause and the failed requests that clients see when the leader is killed, stopped, frozen or leaves. Each cluster is
 * secured, and has three servers and two client agents. At each front end, 16 writers and 16 readers pause 100 ms between
 * requests, never retry, and give up after 30 s.
 *
 * npm run bench -- failover [--consul PROGRAM] [--only FAULT] [--rounds 3]
 *
 * FAULT is kill, stop, freeze or leave. `--consul` adds two Consul clusters: one with default timers, behind both the gateway and
 * nginx, and one with `raft_multiplier = 1` behind nginx. The gateway uses all five agents, and nginx the two clients.
 */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Agent, request } from 'undici';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import { exitWithUsageError, parseFlags } from '../harness/flags.ts';
import { isNginxInstalled, startNginx } from '../harness/nginx.ts';

interface FrontEnd {
  readonly name: string;
  readonly url: string;
}

interface System {
  readonly cluster: LocalCluster;
  readonly frontEnds: readonly FrontEnd[];
}

/** One client's requests, with times from `performance.now()`. */
interface Client {
  readonly method: 'GET' | 'PUT';
  readonly requests: { readonly startMs: number; readonly endMs: number; readonly isOk: boolean }[];
}

interface Sample {
  readonly writePauseMs: number;
  readonly readPauseMs: number;
  readonly failed: number;
}

const CLIENTS = 16;
const THINK_MS = 100;
const TIMEOUT_MS = 30_000;
const WARM_UP_MS = 1500;

/** Each resolves when the old leader has stopped serving. */
const FAULTS: Readonly<Record<string, (leader: AgentMember, cluster: LocalCluster) => Promise<unknown>>> = {
  kill: (leader) => leader.crash(),
  stop: (leader) => leader.process.stop('SIGTERM', TIMEOUT_MS),
  freeze: async (leader) => leader.process.kill('SIGSTOP'),
  leave: async (leader, cluster) => {
    await cluster.call(leader, 'agent/leave', {});
    await leader.process.exited;
  },
};

const flags = parseFlags({
  consul: { type: 'string' },
  only: { type: 'string' },
  rounds: { type: 'string', default: '3' },
});
const faults = Object.entries(FAULTS).filter(([name]) => (flags.only ?? name) === name);
if (faults.length === 0) exitWithUsageError(`--only must be one of ${Object.keys(FAULTS).join(', ')}`);
if (flags.consul !== undefined && !isNginxInstalled()) exitWithUsageError('--consul needs nginx');

await using cleanup = new AsyncDisposableStack();
const systems = await Promise.all([
  startSystem({ gateway: 'Proconsul' }),
  ...(flags.consul === undefined
    ? []
    : [
        startSystem({ consul: flags.consul, gateway: 'Consul, gateway', nginx: 'Consul, nginx' }),
        startSystem({ consul: flags.consul, nginx: 'Consul, nginx, multiplier 1', multiplier: 1 }),
      ]),
]);
console.log('| Fault | System | Longest pause of writes, s | Of reads, s | Failed requests |');
console.log('| --- | --- | --- | --- | --- |');
for (const [fault, inject] of faults) {
  const samples = new Map<string, Sample[]>();
  for (let round = 0; round < Number(flags.rounds); round++)
    // The other clusters are idle meanwhile, and take their old leader back.
    for (const system of systems)
      for (const [name, sample] of await measure(system, inject))
        samples.set(name, [...(samples.get(name) ?? []), sample]);
  for (const [name, rounds] of samples) {
    const seconds = (key: keyof Sample) => rounds.map((each) => (each[key] / 1000).toFixed(1)).join(', ');
    const failed = rounds.map((each) => each.failed).join(', ');
    console.log(
      `| ${fault} | ${name} | ${seconds('writePauseMs')} | ${seconds('readPauseMs')} | ${failed} |`,
    );
  }
}

/** `gateway` and `nginx` name the front ends to start. */
async function startSystem(options: {
  readonly consul?: string;
  readonly gateway?: string;
  readonly nginx?: string;
  readonly multiplier?: number;
}): Promise<System> {
  const { consul, gateway, multiplier, nginx } = options;
  const cluster = cleanup.use(
    await startCluster({
      consul,
      servers: 3,
      clients: 2,
      isSecured: true,
      joinsAll: true,
      hasGateway: gateway !== undefined,
      gatewayEnv: { GATEWAY_PROCESSES: '1' },
      settings: { ...(multiplier !== undefined && { performance: { raft_multiplier: multiplier } }) },
    }),
  );
  const frontEnds = gateway === undefined ? [] : [{ name: gateway, url: cluster.firstGateway.url }];
  if (nginx !== undefined) {
    const [port = 0] = await freePorts(1);
    const upstreamPorts = cluster.clients.map(({ ports }) => ports.http);
    const started = await startNginx({
      port,
      upstreamPorts,
      folder: join(cluster.folder, 'nginx'),
      maxClients: 256,
    });
    cleanup.defer(() => started.stop());
    frontEnds.push({ name: nginx, url: started.url.origin });
  }
  return { cluster, frontEnds };
}

/** Runs the clients until each has had a successful request since the fault. @returns a sample for each front end */
async function measure(
  { cluster, frontEnds }: System,
  inject: (leader: AgentMember, cluster: LocalCluster) => Promise<unknown>,
): Promise<[string, Sample][]> {
  await cluster.waitUntilReady();
  // A client agent's first requests resolve the token and open its connections.
  for (const member of [...cluster.clients, ...frontEnds])
    await eventually(() => cluster.call(member, 'kv/read', 1));
  const leader = await cluster.leader();
  const stop = new AbortController();
  const loads = frontEnds.map(({ name, url }) => ({ name, ...startLoad(url, cluster.token, stop.signal) }));
  await sleep(WARM_UP_MS);
  await inject(leader, cluster);
  const faultMs = performance.now();
  const hasRecovered = ({ requests }: Client) =>
    requests.some(({ isOk, startMs }) => isOk && startMs > faultMs);
  await eventually(() => loads.every(({ clients }) => clients.every(hasRecovered)), 'the clients to recover');
  stop.abort();
  await Promise.all(loads.map(({ done }) => done));
  await leader.crash();
  leader.start();
  return loads.map(({ clients, name }) => [name, sampleOf(clients)]);
}

function startLoad(
  url: string,
  token: string,
  stop: AbortSignal,
): { clients: Client[]; done: Promise<void> } {
  const dispatcher = new Agent({ headersTimeout: TIMEOUT_MS });
  const clients = Array.from(
    { length: 2 * CLIENTS },
    (_, i): Client => ({ method: i < CLIENTS ? 'PUT' : 'GET', requests: [] }),
  );
  const run = async ({ method, requests }: Client, number: number) => {
    await sleep(Math.random() * THINK_MS);
    while (!stop.aborted) {
      const startMs = performance.now();
      const isOk = await request(`${url}/v1/kv/${method === 'PUT' ? `written/${number}` : 'read'}`, {
        method,
        dispatcher,
        headers: { 'X-Consul-Token': token },
        body: method === 'PUT' ? String(startMs) : null,
      })
        .then(({ body, statusCode }) => body.text().then(() => statusCode === 200))
        .catch(() => false);
      requests.push({ startMs, endMs: performance.now(), isOk });
      await sleep(THINK_MS);
    }
  };
  return { clients, done: Promise.all(clients.map(run)).then(() => dispatcher.close()) };
}

function sampleOf(clients: readonly Client[]): Sample {
  const pauseMs = (method: Client['method']) => {
    const ends = clients
      .flatMap((client) => (client.method === method ? client.requests : []))
      .flatMap(({ endMs, isOk }) => (isOk ? [endMs] : []))
      .sort((a, b) => a - b);
    return ends.reduce((longest, endMs, i) => Math.max(longest, endMs - (ends[i - 1] ?? endMs)), 0);
  };
  const failed = clients.flatMap(({ requests }) => requests).filter(({ isOk }) => !isOk).length;
  return { writePauseMs: pauseMs('PUT'), readPauseMs: pauseMs('GET'), failed };
}
