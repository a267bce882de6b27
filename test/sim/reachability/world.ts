/** Runs floating services on the simulated secured cluster while links break, and lets the oracle judge. */

import { tcpTargetOf } from '../../../node/agent/checks/kinds.ts';
import { healthServiceNodes } from '../../../node/rpc/endpoints.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { LINK_FINDING_TEXTS } from '../../../shared/model/floating.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { MANAGEMENT, NODES, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { createTeams } from '../secured/teams.ts';
import { restartInTurn, runApplication } from './application.ts';
import { checkAgentsMatchCatalog, churn } from './churn.ts';
import {
  between,
  blindAgent,
  changeLeader,
  cornerGateway,
  crash,
  cutGateways,
  cutLink,
  drain,
  type Fault,
  GATEWAYS,
  isolate,
  outage,
  partition,
  pick,
  refutedSuspicion,
  type World,
} from './faults.ts';
import { type Behaviour, Instance, TTL_MS } from './instances.ts';
import { Oracle } from './oracle.ts';
import {
  drainDuringCrash,
  firewall,
  firewalls,
  gatewayCrash,
  gatewayHang,
  proxyOutage,
  proxyReset,
  restoreInMaintenance,
} from './own-faults.ts';
import { ReverseProxy } from './proxy.ts';

interface Theme {
  /** Each lane injects one fault after another. Lanes overlap. */
  readonly lanes: readonly (readonly Fault[])[];
  /** The instances besides the steady ones. */
  readonly probed?: readonly Behaviour[];
  readonly withTtl?: readonly Behaviour[];
  readonly forbidsMoves?: boolean;
  /** Replaces the three steady instances of each kind, with their sessions and the wait for rebalancing. */
  readonly isShort?: boolean;
  /** The number of applications that register and deregister services during the faults. */
  readonly churners?: number;
}

/** The seed modulo their number selects one. */
export const THEMES: readonly Theme[] = [
  {
    lanes: [[blindAgent]],
    probed: ['mortal', 'mortal', 'returning', 'returning', 'returning'],
    withTtl: ['mortal'],
  },
  { lanes: [[cutGateways, refutedSuspicion]], withTtl: ['mortal'], forbidsMoves: true },
  { lanes: [[crash, drain]], probed: ['mortal'], withTtl: ['toggled', 'toggled', 'mortal'] },
  { lanes: [[blindAgent], [cutGateways], [crash, cutLink]], probed: ['mortal'], withTtl: ['mortal'] },
  { lanes: [[cutGateways], [outage]], probed: ['mortal', 'mortal', 'mortal'], withTtl: ['mortal', 'mortal'] },
  { lanes: [], probed: ['elusive', 'secluded', 'secluded'] },
  { lanes: [[isolate]], probed: ['mortal', 'mortal'], withTtl: ['mortal'] },
  { lanes: [[cornerGateway]], forbidsMoves: true },
  { lanes: [[crash, partition], [changeLeader]], churners: 4 },
  {
    lanes: [[proxyReset]],
    probed: ['crashing', 'crashing'],
    withTtl: ['crashing', 'crashing', 'crashing', 'udp', 'holding', 'hanging'],
    forbidsMoves: true,
    isShort: true,
  },
  {
    lanes: [[gatewayCrash, gatewayCrash, gatewayHang, proxyOutage]],
    withTtl: ['holding', 'holding', 'holding', 'udp', 'crashing', 'crashing', 'hanging'],
    forbidsMoves: true,
    isShort: true,
  },
  {
    lanes: [[proxyReset], [firewall, firewall, firewalls, changeLeader]],
    withTtl: ['holding', 'holding', 'holding', 'holding', 'crashing'],
    forbidsMoves: true,
    isShort: true,
  },
  {
    lanes: [[restoreInMaintenance]],
    probed: ['steady', 'steady'],
    withTtl: ['holding', 'holding'],
    isShort: true,
  },
  { lanes: [], probed: Array(6).fill('flapping'), forbidsMoves: true, isShort: true },
  { lanes: [[drainDuringCrash]], withTtl: ['holding', 'holding', 'holding', 'holding'], isShort: true },
  {
    lanes: [],
    probed: ['rolling', 'rolling', 'rolling', 'holding', 'serial'],
    withTtl: ['rolling', 'rolling'],
    forbidsMoves: true,
    isShort: true,
  },
  {
    lanes: [],
    probed: ['vanishing'],
    withTtl: ['vanishing', 'vanishing'],
    forbidsMoves: true,
    isShort: true,
  },
];

const STEADY: readonly Behaviour[] = ['steady', 'steady', 'steady'];
const FAULTS_MS = 90_000;
/** The longest move backoff that the faults can cause, and a rebalancing scan. */
const SETTLE_MS = 140_000;
const QUIET_MS = 30_000;
const TICK_MS = 500;

export interface Outcome {
  readonly violations: readonly string[];
  readonly moves: number;
}

export async function runReachability(
  seed: number,
  log?: (line: string) => void,
  resumeTtlOnListen = false,
): Promise<Outcome> {
  const theme = THEMES[seed % THEMES.length] as Theme;
  const random = new SeededRandom(seed);
  const steady = theme.isShort ? [] : STEADY;
  const instances = [
    ...[...steady, ...(theme.probed ?? [])].map(
      (kind, at) => new Instance(`${kind}-${seed}-tcp${at}`, kind, false),
    ),
    ...[...steady, ...(theme.withTtl ?? [])].map(
      (kind, at) => new Instance(`${kind}-${seed}-ttl${at}`, kind, true),
    ),
  ];
  // A gateway sends no heartbeat to an unlisted agent, so it can neither miss such a link nor fall back on it.
  const cutsGateways = theme.lanes.flat().some((fault) => fault === cutGateways || fault === cornerGateway);
  const listsClients = cutsGateways || Math.floor(seed / THEMES.length) % 2 === 0;
  let running: SecuredCluster;
  const oracle = new Oracle(instances, () => running.nowMs, resumeTtlOnListen);
  const targetOf = (check: CheckDefinition) =>
    instances.find(({ id }) => tcpTargetOf(check) === `${id}:80`) as Instance;
  const probe = (node: string, check: CheckDefinition) =>
    targetOf(check).probe(node, check, random, running.clock);
  const connection = (node: string, check: CheckDefinition) =>
    targetOf(check).connection(node, random, running.clock);
  await SecuredCluster.run(
    async (cluster) => {
      running = cluster;
      const trace = (line: string) => log?.(`${cluster.nowMs.toFixed(0)} FAULT ${line}`);
      await run(
        {
          cluster,
          random,
          oracle,
          proxy: new ReverseProxy(cluster),
          instances,
          trace,
          isSingleFault: theme.lanes.length === 1,
        },
        theme,
      );
    },
    log,
    { seed, hasSecondGateway: true, listsClients, probe, connection, agentSettings: { resumeTtlOnListen } },
  );
  return { violations: oracle.violations, moves: oracle.moves };
}

async function run(
  world: World,
  { churners = 0, forbidsMoves = false, isShort, lanes }: Theme,
): Promise<void> {
  const { cluster, instances, oracle, random } = world;
  const token = (await createTeams(cluster)).a.SecretID;
  for (const { definition, isApplication, twinDefinition } of instances)
    for (const body of isApplication ? [definition, twinDefinition] : [definition])
      await cluster.ok('PUT', 'agent/service/register', { token, body });
  const body = {
    Checks: instances.flatMap(({ behaviour, id }) =>
      behaviour === 'steady' && !isShort ? `service:${id}` : [],
    ),
  };
  const sessions = await Promise.all(
    body.Checks.map((check) => cluster.ok('PUT', 'session/create', { token, body: { Checks: [check] } })),
  );
  oracle.forbidsMoves = forbidsMoves;
  observeCatalog(world);
  const statuses = new Map<Instance, string>();
  oracle.onMove = (instance) => void toggle(world, instance, token, statuses);
  void restartInTurn(world, token);
  for (const instance of instances.filter(({ behaviour }) => behaviour !== 'rolling')) {
    void live(world, instance);
    if (instance.isApplication) void runApplication(world, instance, token);
    else if (instance.hasTtl && instance.behaviour !== 'toggled') void sendHeartbeats(world, instance, token);
  }
  const endMs = cluster.nowMs + FAULTS_MS;
  for (let i = 0; i < churners; i++) void churn(world, `churn${i}`, token, endMs);
  const inject = async (lane: readonly Fault[]) => {
    do {
      await cluster.sleep(between(random, 1000, 15_000));
      await pick(random, lane)(world);
    } while (cluster.nowMs < endMs);
  };
  let overMs = Number.POSITIVE_INFINITY;
  Promise.all([cluster.sleep(FAULTS_MS), ...lanes.map(inject)]).then(
    () => {
      overMs = cluster.nowMs + (isShort ? 0 : SETTLE_MS) + QUIET_MS;
    },
    (error: unknown) => oracle.report(`a fault could not be injected: ${error}`),
  );
  while (cluster.nowMs < overMs && oracle.violations.length === 0) {
    await cluster.sleep(TICK_MS);
    oracle.checkBounds();
    for (const instance of instances.filter((each) => !oracle.hasRestartedTtl(each)))
      cluster.beginRequest(`discovery of ${instance.id}`, 'gateway')(!oracle.isListedDead(instance));
  }
  if (oracle.violations.length > 0) return;
  if (forbidsMoves) await checkNoBlame(world);
  if (isShort) return;
  oracle.checkSettled(QUIET_MS);
  await checkAgentsMatchCatalog(world);
  if ((await cluster.ok<unknown[]>('GET', 'session/list')).length !== sessions.length)
    oracle.report('a session was lost');
}

async function checkNoBlame({ cluster, oracle }: World): Promise<void> {
  const text = JSON.stringify(await cluster.ok('GET', 'history?kind=node'));
  if (text.includes(LINK_FINDING_TEXTS['checks-disagree'])) oracle.report('the history blames an agent');
}

/** Follows every server, because any of them may be down or behind. */
function observeCatalog({ cluster, oracle }: World): void {
  const args = {
    service: 'a-app',
    tags: [],
    kind: 'service' as const,
    passingOnly: false,
    filter: '',
    nodeMeta: {},
    near: '',
  };
  let newest = 0;
  const follow = async (node: string) => {
    for (;;) {
      const options = {
        datacenter: '',
        token: MANAGEMENT,
        consistency: 'stale',
        minIndex: newest,
        waitMs: 2000,
      } as const;
      const read = cluster
        .agent(node)
        .server?.read(healthServiceNodes, args, options)
        .catch(() => undefined);
      // A crashed server never responds.
      const reply = await Promise.race([read, cluster.sleep(2500)]);
      if (reply === undefined) await cluster.sleep(TICK_MS);
      else if (reply.meta.index > newest) {
        newest = reply.meta.index;
        oracle.observe(reply.value);
      }
    }
  };
  for (const node of SERVERS) void follow(node);
}

async function live({ cluster, oracle, random, trace }: World, instance: Instance): Promise<void> {
  const { behaviour, cuts, id } = instance;
  if (behaviour === 'secluded') {
    const reaching = pick(random, NODES);
    for (const node of NODES) if (node !== reaching) cuts.set(node, 'refused');
  }
  while (behaviour === 'elusive') {
    await cluster.sleep(1000);
    const node = oracle.of(instance)?.node ?? '';
    if (cuts.has(node)) continue;
    // The former agent's last probes end first.
    cuts.clear();
    await cluster.sleep(1000);
    cuts.set(node, 'refused');
  }
  if (behaviour !== 'mortal' && behaviour !== 'returning') return;
  await cluster.sleep(between(random, 1000, 40_000));
  trace(`${id} goes down`);
  instance.set(false, cluster.nowMs);
  if (behaviour === 'mortal') return;
  await cluster.sleep(between(random, 50_000, 75_000));
  trace(`${id} returns`);
  cuts.set(oracle.of(instance)?.node ?? '', 'refused');
  instance.set(true, cluster.nowMs);
}

/** One application alternates between the gateways, and registers again with every heartbeat. */
async function sendHeartbeats({ cluster, random }: World, instance: Instance, token: string): Promise<void> {
  const reregisters = instance.id.endsWith('0');
  const gateways = reregisters ? GATEWAYS : [pick(random, GATEWAYS)];
  for (let beat = 0; instance.isUp; beat++) {
    const call = { token, via: gateways[beat % gateways.length] ?? '' };
    if (reregisters)
      void cluster.call('PUT', 'agent/service/register', { ...call, body: instance.definition });
    void cluster.call('PUT', `agent/check/pass/service:${instance.id}`, call).then(() => {
      instance.heartbeatMs = cluster.nowMs;
    });
    await cluster.sleep(TTL_MS / 3);
  }
}

/** Changes the status right after a move, when the gateway and the former agent may not know of it. */
async function toggle(
  { cluster, oracle }: World,
  instance: Instance,
  token: string,
  statuses: Map<Instance, string>,
): Promise<void> {
  if (instance.behaviour !== 'toggled' || statuses.has(instance)) return;
  const Status = oracle.of(instance)?.status === 'passing' ? 'warning' : 'passing';
  statuses.set(instance, Status);
  const update = () =>
    cluster.call('PUT', `agent/check/update/service:${instance.id}`, { token, body: { Status } });
  if ((await update()).status === 200) {
    await cluster.sleep(15_000);
    if (oracle.of(instance)?.status !== Status)
      oracle.report(`an acknowledged update of ${instance.id} was lost`);
    // Lets the gateway cache the agent.
    await update();
  }
  statuses.delete(instance);
}
