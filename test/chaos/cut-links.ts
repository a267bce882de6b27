/** The cut-links scenario: cuts one link at a time in a secured cluster, and measures how long answers stay wrong. */

import { execFileSync } from 'node:child_process';
import { messageOf } from '../../shared/errors.ts';
import type { HealthCheck } from '../../shared/model/catalog.ts';
import type { ConsumerList } from '../../shared/model/consumers.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { atRate, pace } from '../timing.ts';
import { HUB_ADDRESS, type Network, serverAddress } from './network.ts';
import { addressesOverUdp, outcomeOf, send } from './outage/clients.ts';
import { AGENTS, DNS_PORT, GATEWAY_URL, Installation, nameOf, SERVERS } from './outage/installation.ts';
import { untilHealthy, untilLeader } from './outage/run.ts';
import type { CheckResult } from './verify-history.ts';

const [CLIENT, UNREACHABLE] = [3, 4];
const FROM_GATEWAY = `ip saddr ${HUB_ADDRESS} tcp dport 8501`;
/** The `dns_config` of the gateways besides the first. */
const DNS_CONFIGS = ['{"max_stale":"5s"}', '{"allow_stale":false}'];
const CLIENT_DNS = `${serverAddress(CLIENT)}:${DNS_PORT}`;
const RESOLVERS = [
  ['the gateway', `127.0.0.1:${DNS_PORT}`],
  ...DNS_CONFIGS.map((config, at) => [`a gateway with ${config}`, `127.0.0.1:${DNS_PORT + 1 + at}`] as const),
  ['a client agent', CLIENT_DNS],
] as const;

// The limits leave room for a slow machine. The simulations check the documented bounds.
/** For failovers, which must not wait for the keepalive timeout. */
const FAILOVER_LIMIT_MS = 7000;
/** For dead connections, which must not wait for TCP. */
const RECONNECT_LIMIT_MS = 20_000;
/** For a change to reach DNS. Readers have 2 s to leave a follower that has lost its leader. */
const DNS_LIMIT_MS = 4000;
const GIVE_UP_MS = 30_000;

export interface CutLinksOptions {
  readonly network: Network;
  readonly logs: string | undefined;
}

interface Scene {
  readonly network: Network;
  readonly cluster: Installation;
  /** Calls the gateway, or one agent through it. @returns the body @throws Error unless the status is 200 */
  readonly call: (method: string, path: string, body?: unknown, agent?: number) => Promise<string>;
}

/** Yields each result as soon as it is known. @throws Error if the setup fails; all processes are stopped first */
export async function* runCutLinks({ logs, network }: CutLinksOptions): AsyncGenerator<CheckResult> {
  await using cleanup = new AsyncDisposableStack();
  const cluster = cleanup.adopt(await Installation.create(network, logs), (started) => started.stop());
  const dns = `addresses { dns = "0.0.0.0" } acl { tokens { dns = "${cluster.token('discovery')}" } }`;
  // Frequent reports would help a client agent to notice a cut.
  const reports = (agent: number) => `consumer_report_interval = "${agent < SERVERS.length ? 2 : 30}s"`;
  for (const agent of AGENTS) cluster.startAgent(agent, `-hcl=${dns} ${reports(agent)}`);
  await untilLeader(cluster, SERVERS);
  await cluster.untilPoolIsComplete();
  cluster.startGateway();
  for (const [at, config] of DNS_CONFIGS.entries()) await cluster.startOtherGateway(1 + at, config);
  await untilHealthy(cluster);
  const call: Scene['call'] = async (method, path, body, agent) => {
    const headers = agent === undefined ? {} : { 'X-Proconsul-Node': nameOf(agent) };
    const response = await send(method, `/v1/${path}`, cluster.token('management'), body, headers);
    const text = await response.text();
    if (response.status !== 200) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text;
  };
  const scene = { network, cluster, call };
  for (const agent of AGENTS) await call('PUT', 'agent/service/register', service(`on-${agent}`), agent);
  const floating = await placeServices(scene);

  yield* whileGatewayIsCut(scene, floating.get(UNREACHABLE) ?? [], async function* () {
    const checked = [`on-${CLIENT}`, floating.get(CLIENT)?.[0] ?? ''];
    yield await preparedQuery(scene);
    yield* followerCutFromLeader(scene, checked);
    yield* clientCutFromServer(scene, checked);
  });
  yield await droppedConnections(scene);
  yield await firstWriteWithoutLeader(scene);
}

/** @returns the IDs of at least three floating services on each client agent */
async function placeServices(scene: Scene): Promise<Map<number, string[]>> {
  const placed = new Map([CLIENT, UNREACHABLE].map((agent) => [agent, [] as string[]]));
  for (let n = 0; [...placed.values()].some(({ length }) => length < 3); n++) {
    if (n === 100) throw new Error('the gateway does not use both client agents');
    await scene.call('PUT', 'agent/service/register', service(`floating-${n}`));
    const [check] = await checksOf(scene, `floating-${n}`);
    for (const [agent, ids] of placed) if (check?.Node === nameOf(agent)) ids.push(`floating-${n}`);
  }
  return placed;
}

/** Changes the agent's services just after the cut, runs `meanwhile`, and then heals the link. */
async function* whileGatewayIsCut(
  scene: Scene,
  [updated = '', removed = '', added = '']: readonly string[],
  meanwhile: () => AsyncGenerator<CheckResult>,
): AsyncGenerator<CheckResult> {
  const { call, network } = scene;
  const ports = async (id: string) =>
    JSON.parse(await call('GET', `catalog/service/${id}`)).map(
      ({ ServicePort }: { ServicePort: number }) => ServicePort,
    );
  const isAsChanged = async () =>
    JSON.stringify(await Promise.all([updated, removed, added].map(ports))) === '[[2],[],[2]]';
  await call('PUT', `agent/service/deregister/${added}`);
  await eventually(() => reachesAllAgents(scene), 'the gateway to reach all agents');

  const repair = network.drop(UNREACHABLE, 'input', FROM_GATEWAY);
  const register = (id: string) => call('PUT', 'agent/service/register', { ...service(id), Port: 2 });
  const changes = {
    'updating a service': register(updated),
    'registering a service': register(added),
    'deregistering a service': call('PUT', `agent/service/deregister/${removed}`),
  };
  yield* await Promise.all(
    Object.entries(changes).map(([name, change]) =>
      timed(`${name} just after the gateway is cut from its agent`, FAILOVER_LIMIT_MS, change),
    ),
  );
  const wasChanged = await isAsChanged();
  using _ = keepAgentsBusy(scene);
  yield* meanwhile();
  repair();
  const isBack = holds(() => reachesAllAgents(scene));
  yield await timed('the gateway uses a healed link', RECONNECT_LIMIT_MS, isBack);
  const text = 'compared before and after the repair';
  yield { name: 'no change is lost or duplicated', passed: wasChanged && (await isAsChanged()), text };
}

async function preparedQuery({ call }: Scene): Promise<CheckResult> {
  await call('PUT', 'agent/service/register', service('db'), CLIENT);
  await call('POST', 'query', { Name: 'q', Service: { Service: 'db' } });
  const resolves = async () => (await addressesOverUdp('q.query.consul', CLIENT_DNS)).length > 0;
  await eventually(resolves, 'the prepared query to resolve');
  // An agent follows a read that is repeated within a second.
  for (let round = 0; round < 3; round++) await Promise.all(Array.from({ length: 8 }, resolves));
  const failAndRecover = async () => {
    await call('PUT', 'agent/check/fail/service:db', undefined, CLIENT);
    await holds(async () => !(await resolves()));
    await call('PUT', 'agent/check/pass/service:db', undefined, CLIENT);
    await holds(resolves);
  };
  const name = "a client agent's prepared query follows a failure and a recovery";
  return timed(name, RECONNECT_LIMIT_MS, failAndRecover());
}

async function* followerCutFromLeader(scene: Scene, checked: readonly string[]): AsyncGenerator<CheckResult> {
  const { call, cluster, network } = scene;
  const named = (prefix: string) => Array.from({ length: 10 }, (_, n) => `${prefix}-${n}`);
  const [failing, added] = [named('failing'), named('added')];
  const put = (Service: string, Status: string) =>
    call('PUT', 'catalog/register', {
      Node: 'external',
      Address: '192.0.2.1',
      Service: { Service },
      Check: { Name: Service, ServiceID: Service, Status },
    });
  const wrongAnswers = async (server: string, names: readonly string[], healthy: readonly string[]) => {
    const isWrong = async (name: string) =>
      (await addressesOverUdp(`${name}.service.consul`, server)).length !== (healthy.includes(name) ? 1 : 0);
    return (await Promise.all(names.map((name) => isWrong(name).catch(() => true)))).filter(Boolean).length;
  };
  await Promise.all(failing.map((name) => put(name, 'passing')));
  const leader = await untilLeader(cluster, SERVERS);
  const follower = (leader + 1) % SERVERS.length;
  await directClientTo(scene, follower);
  // These are looked up often enough to be served from memory.
  const frequent = [...failing.slice(5), ...added.slice(5)];
  for (const [name, server] of RESOLVERS)
    for (let round = 0; round < 5; round++)
      await eventually(async () => (await wrongAnswers(server, frequent, failing)) === 0, `DNS of ${name}`);

  const repairs = [
    network.drop(leader, 'input', `ip saddr ${serverAddress(follower)}`),
    network.drop(follower, 'input', `ip saddr ${serverAddress(leader)}`),
  ];
  for (const server of SERVERS)
    await addressesOverUdp('used.service.consul', `${serverAddress(server)}:${DNS_PORT}`);
  const hasLostLeader = async () => (await cluster.leaderSeenBy(follower)) === undefined;
  await eventually(hasLostLeader, 'the follower to notice the cut');
  const reported = reportFailures(scene, checked, "the client agent's server is cut from the leader");
  await Promise.all([
    ...failing.map((name) => put(name, 'critical')),
    ...added.map((name) => put(name, 'passing')),
  ]);
  const changedMs = performance.now();
  const names = [...failing, ...added];
  yield* await Promise.all(
    RESOLVERS.map(async ([name, server]) => {
      // A healthy server may lag briefly too, so only late answers count.
      const wrong = { early: 0, late: 0 };
      const lateRounds = 4;
      for (let done = 0; done < lateRounds; await pace(1000)) {
        const isLate = performance.now() - changedMs > DNS_LIMIT_MS;
        wrong[isLate ? 'late' : 'early'] += await wrongAnswers(server, names, added);
        if (isLate) done++;
      }
      return {
        name: `DNS of ${name} is current while a follower is cut from the leader`,
        passed: wrong.late === 0,
        text: `${wrong.late} of ${lateRounds * names.length} answers wrong, and ${wrong.early} in the first ${DNS_LIMIT_MS} ms`,
      };
    }),
  );
  yield* await reported;
  yield await timed(
    'the list of consumers names the cut follower as a gap',
    FAILOVER_LIMIT_MS,
    countsAllBut(scene, [follower]),
  );
  for (const repair of repairs) repair();
  await untilHealthy(cluster);
  yield await timed(
    "the follower's lookups arrive once after the repair",
    RECONNECT_LIMIT_MS,
    countsAllBut(scene, []),
  );
}

/** Waits until the one lookup of `used` at each server is counted, or that server is named as a gap. */
function countsAllBut({ call }: Scene, cut: readonly number[]) {
  return holds(async () => {
    const { Consumers, Gaps }: ConsumerList = JSON.parse(await call('GET', 'consumers/used'));
    const named = SERVERS.filter((server) => Gaps.some((gap) => gap.includes(nameOf(server))));
    return named.join() === cut.join() && Consumers[0]?.Lookups === SERVERS.length - cut.length;
  });
}

async function* clientCutFromServer(scene: Scene, checked: readonly string[]): AsyncGenerator<CheckResult> {
  for (const id of checked) {
    await scene.call('PUT', `agent/check/pass/service:${id}`);
    await eventually(() => hasStatus(scene, id, 'passing'), `${id} to pass`);
  }
  const server = await untilLeader(scene.cluster, SERVERS);
  await directClientTo(scene, server);
  const repair = scene.network.drop(server, 'input', `ip saddr ${serverAddress(CLIENT)}`);
  yield* await reportFailures(scene, checked, 'the client agent is cut from its server');
  repair();
}

/** Drops only the established connections, as a firewall does that loses its state. */
async function droppedConnections(scene: Scene): Promise<CheckResult> {
  await eventually(() => reachesAllAgents(scene), 'the gateway to reach all agents');
  using _ = keepAgentsBusy(scene);
  const repairs = AGENTS.map((agent) => {
    const filter = ['state', 'established', 'dst', `${serverAddress(agent)}:8501`];
    const sockets = execFileSync('ss', ['-Htn', ...filter], { encoding: 'utf8' });
    const ports = [...sockets.matchAll(/:(\d+) +\S+:8501/g)].map(([, port]) => port);
    return scene.network.drop(agent, 'input', `${FROM_GATEWAY} tcp sport { ${ports.join()} }`);
  });
  const isBack = holds(() => reachesAllAgents(scene));
  const result = await timed('the gateway replaces dropped connections', RECONNECT_LIMIT_MS, isBack);
  for (const repair of repairs) repair();
  return result;
}

async function firstWriteWithoutLeader({ call, cluster, network }: Scene): Promise<CheckResult> {
  await cluster.killGateway();
  const isReady = async () => (await outcomeOf(fetch(`${GATEWAY_URL}/ready`)).catch(messageOf)) === 'ok';
  await eventually(async () => !(await isReady()), 'the gateway to stop');
  cluster.startGateway();
  await untilHealthy(cluster);
  network.drop(await untilLeader(cluster, SERVERS), 'input', FROM_GATEWAY);
  const write = call('PUT', 'kv/first?cas=0', 1).then((text) => {
    if (text.trim() !== 'true') throw new Error('the write was applied twice');
  });
  return timed(
    "a restarted gateway's first write succeeds without its link to the leader",
    RECONNECT_LIMIT_MS,
    write,
  );
}

/** Refuses the client agent's connections to the other servers, until it has failed over to this one. */
async function directClientTo({ call, network }: Scene, server: number): Promise<void> {
  const match = `ip saddr ${serverAddress(CLIENT)} tcp dport 8300`;
  const others = SERVERS.filter((other) => other !== server);
  const repairs = others.map((other) => network.drop(other, 'input', match, 'reject with tcp reset'));
  await eventually(() => call('PUT', 'agent/service/register', service(`via-${server}`), CLIENT));
  await eventually(() => call('PUT', `agent/service/deregister/via-${server}`, undefined, CLIENT));
  for (const repair of repairs) repair();
}

/** @param ids an agent-local and a floating service of the client agent */
function reportFailures(scene: Scene, ids: readonly string[], fault: string): Promise<CheckResult[]> {
  const fail = async (id: string) => {
    await scene.call('PUT', `agent/check/fail/service:${id}`);
    await holds(() => hasStatus(scene, id, 'critical'));
  };
  return Promise.all(
    ids.map((id, at) => {
      const name = `a failed ${at === 0 ? 'agent-local' : 'floating'} check reaches the catalog while ${fault}`;
      return timed(name, FAILOVER_LIMIT_MS, fail(id));
    }),
  );
}

/** Sends each agent requests that give up after 2 s, with pauses between them. */
function keepAgentsBusy(scene: Scene): Disposable {
  return atRate(2500, () => reachesAllAgents(scene).catch(messageOf));
}

async function reachesAllAgents({ call }: Scene): Promise<boolean> {
  const responds = async (agent: number) =>
    `on-${agent}` in JSON.parse(await call('GET', 'agent/services', undefined, agent));
  return (await Promise.all(AGENTS.map(responds))).every(Boolean);
}

function service(Name: string) {
  return { Name, Address: HUB_ADDRESS, Port: 1, Check: { TTL: '1h', Status: 'passing' } };
}

async function checksOf({ call }: Scene, name: string): Promise<HealthCheck[]> {
  return JSON.parse(await call('GET', `health/checks/${name}`));
}

async function hasStatus(scene: Scene, name: string, status: string): Promise<boolean> {
  return (await checksOf(scene, name))[0]?.Status === status;
}

/** Like `eventually`, but gives up soon, so that the remaining faults still run. */
async function holds(condition: () => Promise<boolean>): Promise<void> {
  const endMs = performance.now() + GIVE_UP_MS;
  await eventually(() => {
    if (performance.now() > endMs) throw new AbortPolling('still wrong');
    return condition();
  });
}

/** @param work has just been started */
async function timed(name: string, limitMs: number, work: Promise<unknown>): Promise<CheckResult> {
  const startMs = performance.now();
  const failure = await work.then(() => undefined, messageOf);
  const tookMs = performance.now() - startMs;
  const text = `${failure === undefined ? '' : `${failure} after `}${(tookMs / 1000).toFixed(1)} s`;
  return { name, passed: failure === undefined && tookMs < limitMs, text };
}
