/** Runs a history on the simulated secured cluster, repairs all faults, and lets the oracle judge throughout. */

import {
  type CheckConnection,
  type CheckProbe,
  critical,
  passing,
} from '../../../node/agent/checks/types.ts';
import { sleep } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { NODES, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { HTTP_PORT } from '../world/http.ts';
import { Agents } from './agents.ts';
import { differencesOfAgents, discover } from './discovery.ts';
import { Hosts } from './hosts.ts';
import { TIMEOUT_MS } from './instance.ts';
import { SYNC_MS } from './model.ts';
import { type Entry, JUDGED_AFTER_MS, judgeDiscovery, type Observation, type Violation } from './oracle.ts';
import { type AgentStep, describeStep, type Step } from './steps.ts';
import { LISTED, Tokens } from './tokens.ts';

const OBSERVATION_MS = 2000;
/** Includes the longest time between an agent's full syncs, which can still change the catalog. */
const FINAL_MS = Math.max(JUDGED_AFTER_MS, 125_000);

export interface Outcome {
  /** The first of each ID, after which its model is wrong, and the first of each kind about tokens. */
  readonly violations: Violation[];
  /** The status of each step that sent a write, or at most 0 without a response. */
  readonly statuses: Map<Step, number>;
  /** What discovery lists after the steps and repairs. */
  entries: readonly Entry[];
}

export async function runSteps(
  seed: number,
  steps: readonly Step[],
  log?: (line: string) => void,
): Promise<Outcome> {
  let world: World;
  const probe =
    (_node: string, { TCP = '' }: CheckDefinition): CheckProbe =>
    async () => {
      const isUp = world.hosts.isRunning(TCP.split(':')[0] ?? '');
      await world.cluster.sleep(isUp ? 1 : TIMEOUT_MS);
      return isUp ? passing('connected') : critical('timeout');
    };
  // The hosts hold no connections, so that crash detection cannot conceal a wrong TTL.
  const connection = (): CheckConnection => async (signal) => {
    await sleep(world.cluster.clock, TIMEOUT_MS, signal);
    throw new Error('timeout');
  };
  const outcome: Outcome = { violations: [], statuses: new Map(), entries: [] };
  await SecuredCluster.run(
    (cluster) => {
      world = new World(cluster, outcome, log);
      return world.run(steps);
    },
    log,
    { seed, hasSecondGateway: true, hasDataDirs: true, probe, connection },
  ).catch((error: unknown) => outcome.violations.push({ kind: 'stuck', text: messageOf(error) }));
  return outcome;
}

class World {
  readonly cluster: SecuredCluster;
  readonly hosts: Hosts;
  readonly #agents: Agents;
  readonly #tokens: Tokens;
  readonly #outcome: Outcome;
  readonly #trace: (line: string) => void;
  /** The last step of each ID and agent. */
  readonly #queues = new Map<string, Promise<void>>();
  readonly #reported = new Set<string>();

  constructor(cluster: SecuredCluster, outcome: Outcome, log?: (line: string) => void) {
    this.cluster = cluster;
    this.#outcome = outcome;
    this.#trace = (line) => log?.(`${cluster.nowMs.toFixed(0)} STEP ${line}`);
    this.#agents = new Agents(cluster);
    this.#tokens = new Tokens(cluster, (violation) => this.#report(violation, violation.kind));
    this.hosts = new Hosts({
      cluster,
      agents: this.#agents,
      tokens: this.#tokens,
      report: (violation, id) => this.#report(violation, id),
      onResponse: (step, { status, text }) => {
        outcome.statuses.set(step, status);
        this.#trace(`${describeStep(step)}: ${status} ${text}`);
      },
    });
  }

  async run(steps: readonly Step[]): Promise<void> {
    const { cluster } = this;
    const count = (...kinds: Step['kind'][]) => steps.filter(({ kind }) => kinds.includes(kind)).length;
    cluster.gateway(LISTED.gateway).end();
    cluster.restartGateway(LISTED.gateway, {
      GATEWAY_NODES: `http://${cluster.ipOf(LISTED.agent)}:${HTTP_PORT}`,
    });
    await this.#tokens.create({ a: count('start', 'list'), b: count('squat') });
    await cluster.sleep(3000);

    void this.#observe();
    for (const step of steps)
      if (step.kind === 'wait') await cluster.sleep(step.ms);
      else this.#enqueue(step);
    await Promise.all(this.#queues.values());
    for (const agent of NODES) await this.#applyToAgent({ kind: 'return', agent });
    await cluster.sleep(FINAL_MS);
    await this.#compareAgents();
    await this.#deregisterAll();
  }

  /** Exposes what the servers still remember of a former copy, which discovery does not show. */
  async #deregisterAll(): Promise<void> {
    for (const id of this.hosts.instances.keys()) {
      const step = { kind: 'deregister', id, via: 'gateway' } as const;
      await this.hosts.apply(step);
      this.#outcome.statuses.delete(step);
    }
    await this.cluster.sleep(SYNC_MS + 2 * OBSERVATION_MS);
  }

  #enqueue(step: Exclude<Step, { kind: 'wait' }>): void {
    const key = 'id' in step ? step.id : 'agent' in step ? step.agent : step.kind;
    const apply = (): Promise<void> => {
      if ('id' in step) return this.hosts.apply(step);
      if ('agent' in step) return this.#applyToAgent(step);
      this.#trace(describeStep(step));
      return step.kind === 'list' ? this.hosts.list(step.via) : this.#agents.changeLeader();
    };
    const done = (this.#queues.get(key) ?? Promise.resolve()).then(apply);
    this.#queues.set(
      key,
      done.catch((error: unknown) => this.#report({ kind: 'stuck', text: messageOf(error) }, key)),
    );
  }

  async #applyToAgent(step: AgentStep): Promise<void> {
    if (!(await this.#agents.apply(step))) return;
    this.#trace(describeStep(step));
    if (step.kind === 'rebuild')
      for (const { model } of this.hosts.instances.values()) model.agentRebuilt(step.agent);
  }

  async #observe(): Promise<never> {
    for (let turn = 0; ; turn++) {
      await this.cluster.sleep(OBSERVATION_MS);
      const servers = SERVERS.filter((server) => this.#agents.wasReachable(server, this.cluster.nowMs));
      const seen = await discover(this.cluster, servers[turn % servers.length] ?? 'gateway');
      if (seen !== undefined) this.#judge(seen);
    }
  }

  #judge(seen: Observation): void {
    for (const instance of this.hosts.instances.values()) {
      const violation = judgeDiscovery(instance, seen, this.#agents);
      if (violation !== undefined) this.#report(violation, instance.id);
      instance.model.expire();
    }
  }

  /** An agent's copy that the catalog lacks would still take heartbeats, and could return later. */
  async #compareAgents(): Promise<void> {
    let differences = new Map<string, string>();
    // An instance may be moving.
    for (let attempt = 0; attempt === 0 || (attempt < 3 && differences.size > 0); attempt++) {
      await this.cluster.sleep(OBSERVATION_MS);
      const seen = await discover(this.cluster, 'gateway');
      if (seen === undefined) throw new Error('discovery fails after all faults have ended');
      this.#judge(seen);
      this.#outcome.entries = seen.entries;
      differences = await differencesOfAgents(this.cluster, seen);
    }
    for (const [id, text] of differences) this.#report({ kind: 'stale', text }, id);
  }

  #report(violation: Violation, subject: string): void {
    if (this.#reported.has(subject)) return;
    this.#reported.add(subject);
    this.#outcome.violations.push(violation);
    this.#trace(`VIOLATION ${violation.kind}: ${violation.text}`);
  }
}
