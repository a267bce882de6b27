/** The outage scenario: takes a secured cluster through losing its leader, its quorum and all servers, under load. */

import { messageOf } from '../../../shared/errors.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { beginRequest } from '../../doctor-rule/processes.ts';
import { pace, runFor } from '../../timing.ts';
import type { Network } from '../network.ts';
import { lookUpOverHttp, lookUpOverTcp, lookUpOverUdp, outcomeOf, type Service, send } from './clients.ts';
import { AGENTS, GATEWAY_URL, Installation, SERVERS } from './installation.ts';
import type { Client, OutageRun, Phase, Sample } from './report.ts';

export interface OutageOptions {
  /** Of the gateway. */
  readonly processes: number;
  readonly network: Network;
  /** `kill` resets the servers' connections. `pause` leaves them silent, like a failed machine or switch. */
  readonly fault: 'kill' | 'pause';
  /** The minimum duration of each phase without a quorum. */
  readonly phaseMs: number;
  readonly logs: string | undefined;
}

interface Tokens {
  readonly application: string;
  readonly discovery: string;
  readonly monitoring: string;
}

const SERVICES: readonly Service[] = Array.from({ length: 60 }, (_, i) => ({
  name: `app-${i}`,
  address: `192.0.2.${i + 1}`,
}));
/** These send heartbeats, and are looked up often enough to get views. The others have no check. */
const BUSY = SERVICES.slice(0, 10);
const RARE = SERVICES.slice(BUSY.length);
/**
 * The requests that each phase needs, in rounds: a round is what the clients send in a second at full speed.
 * The phase without servers outlasts the 5 s in which a gateway still waits for them, and the three phases without
 * a quorum outlast the checks' TTL.
 */
const ROUNDS: Readonly<Record<Phase, number>> = {
  'warm-up': 1,
  healthy: 1,
  'cut leader': 1,
  'quorum loss': 4,
  'no servers': 8,
  'gateway restart': 4,
  recovery: 2,
};

/** @throws Error if the cluster fails to start or to recover; all processes are stopped first */
export async function runOutage(options: OutageOptions): Promise<OutageRun> {
  const cluster = await Installation.create(options.network, options.logs, options.processes);
  const load = new Load();
  try {
    for (const agent of AGENTS) cluster.startAgent(agent);
    await untilLeader(cluster, SERVERS);
    await cluster.untilPoolIsComplete();
    cluster.startGateway();
    const tokens = await populate(cluster);
    startClients(load, tokens);
    await load.untilExercised();
    load.phase = 'healthy';
    await load.untilExercised();
    const cut = await cutLeader(cluster, load, options.network);
    await loseServers(cluster, load, options);
    await load.stop();
    return { samples: load.samples, ...cut };
  } finally {
    await Promise.all([load.stop(), cluster.stop()]);
  }
}

/** Sends requests and records their outcomes. */
class Load {
  readonly samples: Sample[] = [];
  /** Undefined while no requests are sent. */
  phase: Phase | undefined = 'warm-up';
  readonly #pending = new Map<Promise<void>, Client>();
  readonly #intervalsMs = new Map<Client, number>();
  #isStopped = false;

  /** Only writes wait for the previous response. A slow response must not hide the requests that it would delay. */
  async every(
    intervalMs: number,
    client: Client,
    request: (count: number) => Promise<string>,
  ): Promise<void> {
    this.#intervalsMs.set(client, intervalMs);
    for (let count = 0; !this.#isStopped; await pace(intervalMs)) {
      const { phase } = this;
      if (phase === undefined || !isActive(client, phase)) continue;
      const startMs = performance.now();
      const end = beginRequest(client, GATEWAY_URL);
      const done: Promise<void> = request(count++)
        .catch(messageOf)
        .then((outcome) => {
          this.#pending.delete(done);
          end(outcome === 'ok');
          this.samples.push({ client, phase, startMs, endMs: performance.now(), outcome });
        });
      this.#pending.set(done, client);
      if (client === 'write') await done;
    }
  }

  /** Stops sending, and waits for all responses except those to writes, which may need a leader. */
  async suspend(): Promise<void> {
    this.phase = undefined;
    await Promise.all([...this.#pending].flatMap(([done, client]) => (client === 'write' ? [] : [done])));
  }

  stop(): Promise<void> {
    this.#isStopped = true;
    return this.suspend();
  }

  /** Waits until every client but the writer, which needs a leader, has completed the current phase's rounds. */
  async untilExercised(): Promise<void> {
    const { phase } = this;
    if (phase === undefined) throw new Error('the load is suspended');
    const first = this.samples.length;
    const isDone = ([client, intervalMs]: [Client, number]) => {
      if (client === 'write' || !isActive(client, phase)) return true;
      const completed = this.samples
        .slice(first)
        .filter((each) => each.client === client && each.phase === phase);
      return completed.length >= (ROUNDS[phase] * 1000) / intervalMs;
    };
    await eventually(() => this.#intervalsMs.entries().every(isDone), `the requests of the phase ${phase}`);
  }

  async untilWritten(afterMs: number): Promise<void> {
    const isWritten = ({ client, outcome, startMs }: Sample) =>
      client === 'write' && outcome === 'ok' && startMs > afterMs;
    await eventually(() => this.samples.some(isWritten), 'a write to succeed');
  }
}

/** Stored responses other than those for DNS and Prometheus do not survive a restart. */
function isActive(client: Client, phase: Phase): boolean {
  return client !== 'stale read' || (phase !== 'gateway restart' && phase !== 'recovery');
}

/** Registers the services through the gateway, and looks each name up once. */
async function populate(cluster: Installation): Promise<Tokens> {
  const management = cluster.token('management');
  await untilHealthy(cluster);
  const createToken = async (Name: string, Rules: string) => {
    await send('PUT', '/v1/acl/policy', management, { Name, Rules });
    const response = await send('PUT', '/v1/acl/token', management, { Policies: [{ Name }] });
    return ((await response.json()) as { SecretID: string }).SecretID;
  };
  const application = await createToken(
    'app',
    'service_prefix "app-" { policy = "write" } key "app" { policy = "write" }',
  );
  const monitoring = await createToken('monitoring', 'operator = "read"');
  for (const service of SERVICES) {
    const check = BUSY.includes(service) && { Check: { TTL: '15s', Status: 'passing' } };
    const definition = { Name: service.name, Address: service.address, Port: 80, ...check };
    const outcome = await outcomeOf(send('PUT', '/v1/agent/service/register', application, definition));
    if (outcome !== 'ok') throw new Error(`${service.name} could not be registered: ${outcome}`);
  }
  const untilResolved = (service: Service) =>
    eventually(async () => {
      // On a slow machine, the TTL has expired since the registration.
      if (BUSY.includes(service)) await heartbeat(service, application);
      return (await lookUpOverUdp(service)) === 'ok';
    }, `${service.name} to resolve`);
  for (const service of SERVICES.toReversed()) await untilResolved(service);
  const checks = await (await send('GET', '/v1/health/state/any', management)).json();
  if ((checks as HealthCheck[]).some(({ Node, ServiceID }) => ServiceID !== '' && Node.startsWith('server')))
    throw new Error('a service was assigned to a server, so its heartbeats cannot outlast the servers');
  return { application, discovery: cluster.token('discovery'), monitoring };
}

function heartbeat({ name }: Service, token: string): Promise<string> {
  return outcomeOf(send('PUT', `/v1/agent/check/pass/service:${name}`, token));
}

function startClients(load: Load, { application, discovery, monitoring }: Tokens): void {
  const nth = (services: readonly Service[], count: number) => services[count % services.length] as Service;
  // The rare names take turns, so each is looked up every 5.5 s, which is too seldom for a view.
  let rare = 0;
  const service = (count: number) => (count % 10 === 0 ? nth(RARE, rare++) : nth(BUSY, count + (count >> 3)));
  const addresses = SERVICES.map(({ address }) => `${address}:80`);
  void load.every(20, 'udp', (count) => lookUpOverUdp(service(count)));
  void load.every(50, 'tcp', (count) => lookUpOverTcp(service(count)));
  void load.every(50, 'doh', (count) => lookUpOverHttp(service(count), discovery));
  void load.every(500, 'prometheus', () =>
    outcomeOf(send('GET', '/v1/prometheus/sd', discovery), ...addresses),
  );
  void load.every(200, 'stale read', () =>
    outcomeOf(send('GET', '/v1/catalog/services?stale', discovery), 'app-0'),
  );
  void load.every(500, 'metrics', () =>
    outcomeOf(send('GET', '/metrics', monitoring), 'proconsul_gateway_outage'),
  );
  void load.every(100, 'heartbeat', (count) => heartbeat(nth(BUSY, count), application));
  void load.every(20, 'write', (count) => outcomeOf(send('PUT', '/v1/kv/app', application, count)));
}

/** The gateway and the client agents still reach the old leader. */
async function cutLeader(cluster: Installation, load: Load, network: Network) {
  const leader = await untilLeader(cluster, SERVERS);
  const followers = SERVERS.filter((server) => server !== leader);
  const links = followers.flatMap((other) => [[leader, other] as const, [other, leader] as const]);
  load.phase = 'cut leader';
  const cutMs = performance.now();
  for (const link of links) network.cut(...link);
  await untilLeader(cluster, followers);
  const electedMs = performance.now();
  await load.untilWritten(electedMs);
  await load.untilExercised();
  for (const link of links) network.heal(...link);
  await untilHealthy(cluster);
  return { cutMs, electedMs };
}

async function loseServers(
  cluster: Installation,
  load: Load,
  { fault, phaseMs }: OutageOptions,
): Promise<void> {
  const leader = await untilLeader(cluster, SERVERS);
  const survivor = (leader + 1) % SERVERS.length;
  const fail = (server: number) => cluster.signalAgent(server, fault === 'kill' ? 'SIGKILL' : 'SIGSTOP');
  load.phase = 'quorum loss';
  for (const server of SERVERS) if (server !== survivor) fail(server);
  await Promise.all([load.untilExercised(), runFor(phaseMs)]);

  load.phase = 'no servers';
  fail(survivor);
  await Promise.all([load.untilExercised(), runFor(phaseMs)]);

  await load.suspend();
  await cluster.killGateway();
  const isListening = () =>
    fetch(`${GATEWAY_URL}/health`).then(
      ({ ok }) => ok,
      () => false,
    );
  await eventually(async () => !(await isListening()), 'the gateway to stop');
  cluster.startGateway();
  await eventually(isListening, 'the gateway to listen');
  load.phase = 'gateway restart';
  await Promise.all([load.untilExercised(), runFor(phaseMs)]);

  load.phase = 'recovery';
  for (const server of SERVERS) {
    if (fault === 'kill') cluster.startAgent(server);
    else cluster.signalAgent(server, 'SIGCONT');
  }
  await load.untilWritten(performance.now());
  await load.untilExercised();
}

/** Waits until one of `servers` reports that one of them leads. */
export function untilLeader(cluster: Installation, servers: readonly number[]): Promise<number> {
  return eventually(async () => {
    const reports = await Promise.all(servers.map((server) => cluster.leaderSeenBy(server)));
    return servers.find((server) => reports.includes(server));
  }, 'a leader');
}

/** Waits until all servers are healthy voters, and all agents are alive. */
export async function untilHealthy(cluster: Installation): Promise<void> {
  const read = async (path: string) => (await send('GET', path, cluster.token('management'))).json();
  await eventually(async () => {
    const { FailureTolerance } = (await read('/v1/operator/autopilot/health')) as {
      FailureTolerance: number;
    };
    const passing = (await read('/v1/health/state/passing')) as { CheckID: string }[];
    const alive = passing.filter(({ CheckID }) => CheckID === 'serfHealth');
    const reports = await Promise.all(SERVERS.map((server) => cluster.leaderSeenBy(server)));
    return FailureTolerance === 1 && alive.length === AGENTS.length && new Set(reports).size === 1;
  }, 'a healthy cluster');
}
