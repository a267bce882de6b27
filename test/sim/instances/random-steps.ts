/** Derives a history from a seed. */

import { type Random, randomInt, shuffle } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { pick } from '../reachability/faults.ts';
import { CLIENTS, SERVERS } from '../secured/cluster.ts';
import { type AgentStep, GATEWAYS, type HostStep, type Route, type Step } from './steps.ts';

/** Idle agents cost most of the CPU time, so each history has many IDs. */
const ID_COUNT = 10;
const ROUNDS = 8;
/** Some end before an agent is declared dead, and some after the model expects everything to have settled. */
const WAITS_MS = [1, 3, 300, 1500, 3000, 6000, 6000, 12_000, 12_000, 45_000];

const CHECKS = ['ttl', 'tcp', 'unchecked'];
const ACTIONS: readonly (readonly HostStep['kind'][])[] = [
  ['start'],
  ['deregister', 'start'],
  ['register'],
  ['crash'],
  ['deregister'],
  ['enter-maintenance'],
  ['enter-maintenance', 'leave-maintenance'],
  ['patch'],
];
const FAULTS: readonly AgentStep['kind'][] = ['cut-off', 'kill', 'leave', 'cut-from-gateways'];

/** One event often undoes the conditions of another, so each seed uses only some kinds (swarm testing). */
interface Mix {
  readonly ids: readonly string[];
  readonly actions: typeof ACTIONS;
  readonly faults: typeof FAULTS;
  readonly disturbsServers: boolean;
  readonly rebuilds: boolean;
}

export function randomSteps(seed: number): Step[] {
  const random = new SeededRandom(seed);
  const mix = randomMix(random);
  const faulty = new Set<string>();
  const steps: Step[] = mix.ids.map((id) => hostStep(random, 'start', id, randomRoute(random, 0.7)));
  steps.push({ kind: 'wait', ms: 5000 });
  for (let round = 0; round < ROUNDS; round++) {
    if (round === 0 || random.next() < 0.6) steps.push(fault(random, mix, faulty), wait(random));
    steps.push(...requests(random, mix), wait(random));
  }
  return steps;
}

function randomMix(random: Random): Mix {
  const some = <T>(items: readonly T[]): T[] =>
    shuffle(random, [...items]).slice(0, 1 + randomInt(random, items.length));
  const checks = some(CHECKS);
  return {
    ids: Array.from({ length: ID_COUNT }, (_, i) => `${pick(random, checks)}-${i + 1}`),
    // Without new hosts, there would soon be nothing to judge.
    actions: [pick(random, ACTIONS.slice(0, 2)), ...some(ACTIONS)],
    faults: some(FAULTS),
    disturbsServers: random.next() < 0.5,
    rebuilds: random.next() < 0.5,
  };
}

function wait(random: Random): Step {
  return { kind: 'wait', ms: pick(random, WAITS_MS) };
}

/** Like a deployment, a round does the same to several instances. */
function requests(random: Random, { actions, ids }: Mix): Step[] {
  const chance = random.next();
  if (chance < 0.05) return [{ kind: 'list', via: pick(random, GATEWAYS) }];
  if (chance < 0.1) return [{ kind: 'squat', id: pick(random, ids), via: pick(random, CLIENTS) }];
  const [action, route] = [pick(random, actions), randomRoute(random, 0.2)];
  return shuffle(random, [...ids])
    .slice(0, 1 + randomInt(random, ids.length))
    .flatMap((id) => action.map((kind) => hostStep(random, kind, id, route)));
}

function hostStep(random: Random, kind: HostStep['kind'], id: string, route: Route): HostStep {
  if (kind === 'crash') return { kind, id };
  if ((kind === 'start' || kind === 'register') && id.startsWith('ttl') && random.next() < 0.25)
    return { kind, id, ...route, heartbeatsVia: pick(random, GATEWAYS) };
  return { kind, id, ...route };
}

/** @param directShare of the routes that choose an agent */
function randomRoute(random: Random, directShare: number): Route {
  const via = pick(random, GATEWAYS);
  if (random.next() >= directShare) return { via };
  const node = pick(random, CLIENTS);
  return random.next() < 0.25 ? { via, node } : { via: node };
}

/** Starts or ends a fault, and updates the set of agents that have one. */
function fault(random: Random, mix: Mix, faulty: Set<string>): Step {
  const chance = mix.disturbsServers ? random.next() : 1;
  if (chance < 0.2) return { kind: 'change-leader' };
  const server = SERVERS.find((name) => faulty.has(name)) ?? pick(random, SERVERS);
  const agent = chance < 0.45 ? server : pick(random, CLIENTS);
  const isRebuilt = mix.rebuilds && agent !== server && random.next() < 0.5;
  if (faulty.delete(agent)) return { kind: isRebuilt ? 'rebuild' : 'return', agent };
  faulty.add(agent);
  return { kind: pick(random, mix.faults), agent };
}
