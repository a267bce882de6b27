/**
 * Simulates floating services under faults, using the real state machine, leader tasks and agent anti-entropy
 * in one process on simulated time. The seed determines the run.
 */

import { createLocalAgent } from '../../node/agent/local/local-agent.ts';
import type { LocalAgent } from '../../node/agent/local/types.ts';
import { CALLER } from '../../node/agent/testing/fake-backend.ts';
import { DEFAULT_CONFIG } from '../../node/config/testing/default-config.ts';
import type { MemberStatus } from '../../node/gossip/types.ts';
import {
  catalogRegister,
  floatingAssign,
  floatingDeregister,
  floatingRegister,
} from '../../node/rpc/endpoints.ts';
import { HTTP_ADDRESS_TAG } from '../../node/rpc/server-members.ts';
import type { LocalState } from '../../node/server/leader/leader-context.ts';
import type { LeaderDuties } from '../../node/server/leader/leader-duties.ts';
import { clientTags, FakeLan, fakeMember, serverTags } from '../../node/server/testing/fake-gossip.ts';
import { readHandler } from '../../node/server/testing/harness.ts';
import { nameKey } from '../../node/state/byte-text.ts';
import { placedService } from '../../node/state/floating-records.ts';
import { Tables } from '../../node/state/tables.ts';
import { randomInt } from '../../shared/env.ts';
import { createLogger, formatLogLine, type Logger } from '../../shared/log.ts';
import type { DeregisterRequest, RegisterRequest } from '../../shared/model/catalog.ts';
import type { FloatingMove } from '../../shared/model/floating.ts';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { createCalls, writeAt } from './floating-calls.ts';
import { History, Violation } from './floating-history.ts';
import { createLeaderDuties } from './floating-leader.ts';
import { ReplicatedLog } from './floating-log.ts';

export type FloatingBug =
  /** Agents update the catalog without a fencing token. */
  | 'no-fencing'
  /** A move deregisters and registers the service in separate commands. */
  | 'move-in-two-commands'
  /** Anti-entropy deregisters floating services that the agent does not know. */
  | 'tidy-anti-entropy'
  /** A node is marked as failed before its services are moved. */
  | 'death-before-move';

export interface FloatingRun {
  readonly seed: number;
  readonly chaosMs?: number;
  readonly bug?: FloatingBug | undefined;
  readonly trace?: ((line: string) => void) | undefined;
}

export interface FloatingResult {
  readonly commands: number;
  readonly registered: number;
  readonly deregistered: number;
  readonly moved: number;
}

const SERVERS = ['s1', 's2', 's3'];
const AGENTS = ['c1', 'c2', 'c3'];
const IDS = ['f1', 'f2', 'f3', 'f4'];
const CHAOS_MS = 12_000;
/** The fault-free period, which covers the longest anti-entropy backoff. */
const RECOVERY_MS = 35_000;

interface SimulatedAgent {
  readonly name: string;
  local: LocalAgent | undefined;
  isCutOff: boolean;
  /** Incremented on every state change, which cancels events scheduled for an earlier incarnation. */
  incarnation: number;
}

/** @throws Violation that names the seed */
export async function runFloatingWorld(run: FloatingRun): Promise<FloatingResult> {
  const world = new FloatingWorld(run);
  try {
    return await world.run();
  } catch (error) {
    if (error instanceof Violation) throw new Violation(`seed ${run.seed}: ${error.message}`);
    throw error;
  } finally {
    await world.end();
  }
}

/** Invariant: at least one agent is always running, reachable and alive in gossip. */
class FloatingWorld {
  readonly #env: SimulatedEnv;
  readonly #run: FloatingRun;
  readonly #log: ReplicatedLog;
  readonly #lan = new FakeLan();
  readonly #history: History;
  readonly #logger: Logger;
  readonly #agents: readonly SimulatedAgent[];
  #duties: LeaderDuties | undefined;
  #violation: Violation | undefined;
  #isChaos = true;
  #commands = 0;
  #registered = 0;
  #deregistered = 0;
  #moved = 0;

  constructor(run: FloatingRun) {
    this.#run = run;
    this.#env = simulatedEnv(run.seed);
    const { clock } = this.#env;
    this.#history = new History(IDS, () => clock.monotonicMs());
    this.#log = new ReplicatedLog(SERVERS.length, this.#env, (store) => {
      this.#commands++;
      try {
        this.#history.check(store);
      } catch (error) {
        if (!(error instanceof Violation)) throw error;
        this.#violation ??= error;
      }
    });
    const { trace } = run;
    const sink = {
      wants: () => trace !== undefined,
      write: (record: Parameters<typeof formatLogLine>[0]) => trace?.(formatLogLine(record).slice(14)),
    };
    this.#logger = createLogger('sim', [sink], () => clock.nowMs());
    this.#agents = AGENTS.map((name) => ({ name, local: undefined, isCutOff: false, incarnation: 0 }));
  }

  async run(): Promise<FloatingResult> {
    for (const [at, name] of SERVERS.entries())
      this.#lan.set(fakeMember(name, serverTags(uuid(100 + at), 8300 + at)));
    this.#elect();
    for (const agent of this.#agents) this.#startAgent(agent);
    await this.#advance(2000);
    this.#scheduleFault();
    this.#scheduleElection();
    this.#scheduleRequest();
    await this.#advance(this.#run.chaosMs ?? CHAOS_MS);
    this.#isChaos = false;
    for (const agent of this.#agents) {
      agent.isCutOff = false;
      agent.incarnation++;
      if (agent.local === undefined) this.#startAgent(agent);
      else this.#gossipStatus(agent, 'alive', 500);
    }
    if (this.#log.leader === undefined) this.#elect();
    await this.#advance(RECOVERY_MS);
    this.#checkConverged();
    const [commands, registered] = [this.#commands, this.#registered];
    return { commands, registered, deregistered: this.#deregistered, moved: this.#moved };
  }

  async end(): Promise<void> {
    this.#isChaos = false;
    this.#duties?.stop();
    for (const agent of this.#agents) await agent.local?.stop();
  }

  async #advance(ms: number): Promise<void> {
    const { clock } = this.#env;
    for (let left = ms; left > 0; left -= 500) {
      await clock.advanceAsync(Math.min(left, 500));
      if (this.#violation !== undefined) throw this.#violation;
    }
  }

  #later(maxMs: number, minMs: number, act: () => void): void {
    const { clock, random } = this.#env;
    clock.setTimer(minMs + random.next() * (maxMs - minMs), () => this.#isChaos && act());
  }

  #pick<T>(items: readonly T[]): T {
    return items[randomInt(this.#env.random, items.length)] as T;
  }

  #startAgent(agent: SimulatedAgent): void {
    const { name } = agent;
    const id = uuid(AGENTS.indexOf(name));
    const incarnation = ++agent.incarnation;
    const local = createLocalAgent({
      ...DEFAULT_CONFIG,
      nodeName: name,
      nodeId: id,
      dataDir: undefined,
      backend: createCalls({
        log: this.#log,
        env: this.#env,
        isCutOff: () => agent.isCutOff || agent.incarnation < incarnation,
        tamper: (endpoint, args) => tampered(this.#run.bug, endpoint, args),
        lossPercent: 2,
      }),
      env: this.#env,
      log: this.#logger.named(name),
      clusterSize: () => 6,
      fullSyncIntervalMs: 3000,
    });
    agent.local = local;
    void local.start({ services: [], checks: [] });
    this.#gossipStatus(agent, 'alive', 300);
  }

  /** Updates an agent's gossip status after a delay, unless its state has changed by then. */
  #gossipStatus(agent: SimulatedAgent, status: MemberStatus, afterMs: number): void {
    const { incarnation } = agent;
    this.#env.clock.setTimer(afterMs, () => {
      if (agent.incarnation !== incarnation) return;
      const tags = { ...clientTags(uuid(AGENTS.indexOf(agent.name))), [HTTP_ADDRESS_TAG]: '127.0.0.1:1' };
      this.#lan.set({ ...fakeMember(agent.name, tags), status });
    });
  }

  #scheduleFault(): void {
    this.#later(2500, 200, () => {
      const agent = this.#pick(this.#agents);
      if (this.#canSpare(agent)) this.#injectFault(agent);
      this.#scheduleFault();
    });
  }

  #canSpare(agent: SimulatedAgent): boolean {
    return this.#isHealthy(agent) && this.#agents.some((other) => other !== agent && this.#isHealthy(other));
  }

  #isHealthy({ name, local, isCutOff }: SimulatedAgent): boolean {
    const status = this.#lan.members().find((member) => member.name === name)?.status;
    return local !== undefined && !isCutOff && status === 'alive';
  }

  #injectFault(agent: SimulatedAgent): void {
    const detectMs = 500 + this.#env.random.next() * 3500;
    const kind = this.#pick(['crash', 'crash', 'cut', 'cut', 'leave'] as const);
    this.#logger.info('trouble', { agent: agent.name, kind });
    agent.incarnation++;
    if (kind === 'cut') {
      agent.isCutOff = true;
      // A partition does not start a new incarnation, so pending calls continue.
      agent.incarnation--;
      const { incarnation } = agent;
      this.#env.clock.setTimer(detectMs, () => {
        if (agent.isCutOff && agent.incarnation === incarnation) this.#lan.setStatus(agent.name, 'failed');
      });
      this.#later(9000, 200, () => {
        if (agent.incarnation !== incarnation) return;
        agent.isCutOff = false;
        this.#gossipStatus(agent, 'alive', 300);
      });
      return;
    }
    const { local } = agent;
    agent.local = undefined;
    void local?.stop();
    this.#gossipStatus(agent, kind === 'leave' ? 'left' : 'failed', kind === 'leave' ? 50 : detectMs);
    const { incarnation } = agent;
    this.#later(9000, 200, () => {
      if (agent.incarnation === incarnation) this.#startAgent(agent);
    });
  }

  #scheduleElection(): void {
    this.#later(6000, 1500, () => {
      this.#duties?.stop();
      this.#log.depose();
      this.#env.clock.setTimer(this.#env.random.next() * 1500, () => {
        if (this.#log.leader === undefined) this.#elect();
      });
      this.#scheduleElection();
    });
  }

  #elect(): void {
    const server = randomInt(this.#env.random, SERVERS.length);
    this.#duties?.stop();
    this.#log.elect(server);
    this.#logger.info('elected', { server: SERVERS[server] ?? '', term: this.#log.term });
    const nodeName = SERVERS[server] ?? '';
    this.#duties = createLeaderDuties(this.#log.term, {
      nodeName,
      nodeId: uuid(100 + server),
      lan: this.#lan.pool(nodeName),
      tables: () => this.#log.replicas[server]?.store.tables ?? new Tables(),
      state: this.#leaderState(server, this.#log.term),
      env: this.#env,
      log: this.#logger.named(nodeName),
    });
    void this.#duties.start();
  }

  #leaderState(server: number, term: number): LocalState {
    const [log, env] = [this.#log, this.#env];
    const queryCache = log.replicas[server]?.readCache;
    if (queryCache === undefined) throw new Error(`no server ${server}`);
    const write: LocalState['write'] = async (endpoint, args) => {
      const result = await writeAt(
        log,
        env,
        endpoint,
        tampered(this.#run.bug, endpoint.name, args) as never,
        term,
      );
      if (endpoint.name === floatingAssign.name) this.#moved += (result as unknown as string[]).length;
      return result;
    };
    const read: LocalState['read'] = (endpoint, args) =>
      queryCache.value(readHandler(endpoint), args) as never;
    if (this.#run.bug === 'death-before-move') return { read, write: lateMoves(write, this.#env) };
    if (this.#run.bug === 'move-in-two-commands') return { read, write: this.#splitMoves(write, server) };
    return { read, write };
  }

  /** Planted bug: a move deregisters the service and then registers it again. */
  #splitMoves(write: LocalState['write'], server: number): LocalState['write'] {
    return async (endpoint, args) => {
      if (endpoint.name !== floatingAssign.name) return write(endpoint, args);
      const tables = this.#log.replicas[server]?.store.tables;
      const moved: string[] = [];
      for (const { id, node } of (args as unknown as { moves: readonly FloatingMove[] }).moves) {
        const record = tables?.floating.get(nameKey(id));
        if (tables === undefined || record === undefined) continue;
        const { parts } = placedService(tables, record);
        await write(floatingDeregister, { id, generation: 0, release: false });
        const registration = { ...NODE, Node: node };
        await write(floatingRegister, { node: registration, parts, replaceChecks: true });
        moved.push(id);
      }
      return moved as never;
    };
  }

  #scheduleRequest(): void {
    this.#later(300, 20, () => {
      this.#request();
      this.#scheduleRequest();
    });
  }

  #request(): void {
    const agent = this.#pick(this.#agents);
    const { local } = agent;
    if (local === undefined) return;
    const id = this.#pick(IDS);
    const kind = this.#pick(['register', 'register', 'deregister', 'report', 'report', 'check'] as const);
    if (kind === 'register') void this.#register(local, id);
    else if (kind === 'deregister') void this.#deregister(local, id);
    else
      for (const { local: owner } of this.#agents)
        if (owner?.services().has(id)) this.#touch(owner, id, kind);
  }

  async #register(local: LocalAgent, id: string): Promise<void> {
    const check = { CheckID: `${id}-ttl`, Status: 'passing', TTL: 3600e9 };
    const port = randomInt(this.#env.random, 3);
    const definition = { ID: id, Name: 'floats', Port: port, Checks: [check] };
    const replaceExistingChecks = this.#pick([true, false]);
    const request = local.registerService(CALLER, definition, {
      source: 'api',
      replaceExistingChecks,
      isFloating: true,
    });
    if (!(await this.#history.follow('register', id, request))) return;
    this.#registered++;
  }

  async #deregister(local: LocalAgent, id: string): Promise<void> {
    const request = local.deregisterService(CALLER, id, { isFloating: true });
    if (await this.#history.follow('deregister', id, request)) this.#deregistered++;
  }

  /** Updates a check. Errors are ignored, because the service may no longer be assigned to this agent. */
  #touch(local: LocalAgent, id: string, kind: 'report' | 'check'): void {
    const ignore = () => undefined;
    if (kind === 'report') {
      const status = this.#pick(['passing', 'warning'] as const);
      local.updateTtl(CALLER, `${id}-ttl`, status, `at ${this.#env.clock.monotonicMs()}`).catch(ignore);
      return;
    }
    const extra = { CheckID: `${id}-extra`, Name: 'extra', ServiceID: id, TTL: 3600e9 };
    if (this.#pick([true, false])) local.registerCheck(CALLER, { ...extra, Status: 'passing' }).catch(ignore);
    else local.deregisterCheck(CALLER, `${id}-extra`).catch(ignore);
  }

  /**
   * Checks convergence: each service runs only on its assigned agent, and the catalog agrees with that agent.
   */
  #checkConverged(): void {
    const leader = this.#log.leader;
    const store = leader === undefined ? undefined : this.#log.replicas[leader]?.store;
    if (store === undefined) throw new Violation('no leader at the end of the run');
    this.#history.check(store);
    for (const id of IDS) {
      const record = store.tables.floating.get(nameKey(id));
      for (const { name, local } of this.#agents) {
        const isHere = local?.services().has(id) ?? false;
        if (isHere !== (record?.node === name))
          throw new Violation(`${name} ${isHere ? 'still carries' : 'does not carry'} ${id} in the end`);
        if (!isHere || record === undefined) continue;
        const held = placedService(store.tables, record).parts.flatMap(({ checks }) => checks);
        const localChecks = [...(local?.checks().values() ?? [])].filter(({ ServiceID }) => ServiceID === id);
        const texts = [held.map(({ check }) => statusText(check)), localChecks.map(statusText)];
        const [catalog, agent] = texts.map((lines) => lines.toSorted().join());
        if (catalog !== agent)
          throw new Violation(`${id} is ${agent} at ${name} and ${catalog} in the catalog`);
      }
    }
  }
}

function statusText({ CheckID, Status }: { readonly CheckID: string; readonly Status: string }): string {
  return `${CheckID} ${Status}`;
}

const NODE: RegisterRequest = {
  Datacenter: 'dc1',
  ID: '',
  Node: '',
  Address: '127.0.0.1',
  TaggedAddresses: null,
  NodeMeta: null,
  Service: null,
  Check: null,
  Checks: null,
  SkipNodeUpdate: true,
};

/** Planted bug: moves are acknowledged before they are applied. */
function lateMoves(write: LocalState['write'], { clock }: SimulatedEnv): LocalState['write'] {
  return async (endpoint, args) => {
    if (endpoint.name !== floatingAssign.name) return write(endpoint, args);
    clock.setTimer(500, () => void write(endpoint, args).catch(() => undefined));
    return (args as unknown as { moves: readonly FloatingMove[] }).moves.map(({ id }) => id) as never;
  };
}

/** Applies a planted bug to a request. */
function tampered(bug: FloatingBug | undefined, endpoint: string, args: unknown): unknown {
  if (bug === 'no-fencing' && endpoint === catalogRegister.name) {
    const { Floating: _fence, ...rest } = args as RegisterRequest;
    return rest;
  }
  if (bug === 'death-before-move' && endpoint === catalogRegister.name) {
    const { UnlessFloating: _guard, ...rest } = args as RegisterRequest;
    return rest;
  }
  if (bug === 'tidy-anti-entropy' && endpoint === 'Catalog.Deregister') {
    const { KeepFloating: _kept, ...rest } = args as DeregisterRequest;
    return rest;
  }
  return args;
}

function uuid(number: number): string {
  return `9bde2b94-6ad3-bcb1-ef2e-${String(number).padStart(12, '0')}`;
}
