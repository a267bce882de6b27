/** Simulates a whole cluster under random faults in one process. The seed determines the history. */

import { isDeepStrictEqual } from 'node:util';
import { type Random, randomInt, sleep } from '../../../shared/env.ts';
import { SeededRandom, SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { KvOperation } from '../../checkers/kv-model.ts';
import type { Hold } from '../../checkers/locks.ts';
import type { IndexedRead } from '../../checkers/read-order.ts';
import type { WatchView } from '../../checkers/watch.ts';
import { BAD_MINUTE_MS } from '../../doctor-rule/rule.ts';
import { Invariants, Violation } from '../raft-invariants.ts';
import {
  ClientAgent,
  GATEWAY_TOKEN,
  type RaftSizes,
  ServerAgent,
  type ServerObserver,
  type SimulationContext,
} from './agents.ts';
import { describe, operate, type Recorder, runKvClient, sendRequest } from './clients.ts';
import { Denials } from './denials.ts';
import { FaultInjector, type Process } from './fault-injector.ts';
import { delaysOnlyWrites, type Fault, planFaults } from './faults.ts';
import {
  type Access,
  directAccess,
  Gateway,
  type HttpRequestText,
  type HttpResponseText,
} from './gateways.ts';
import { Host } from './host.ts';
import { HttpNetwork } from './http.ts';
import { runLibraryLocker } from './library-lockers.ts';
import { Links } from './links.ts';
import { LOCK_NODE, runLocker } from './lockers.ts';
import { PoolOracle } from './pool-view.ts';
import { describeServers, haveCaughtUp } from './progress.ts';
import { runReader } from './readers.ts';
import { SocketNetwork } from './sockets.ts';
import {
  StateComparison,
  verifyLocks,
  verifyOperations,
  verifyReadOrder,
  verifyWatchers,
} from './verdicts.ts';
import { startWatcher, viewOf, type Watcher } from './watchers.ts';

export interface WorldOptions {
  readonly seed: number;
  /** The simulated duration of the fault phase. Default: 8 s, about thirty election timeouts. */
  readonly chaosMs?: number;
  /** Overrides the fault schedule derived from the seed. */
  readonly faults?: readonly Fault[];
  /** The maximum number of operations per client. */
  readonly operations?: number;
  readonly trace?: ((line: string) => void) | undefined;
  /** Whether the agents' logs are part of the trace. */
  readonly withLogs?: boolean;
  /** Whether the lock holders use `proconsul/client` through a gateway instead of raw requests. */
  readonly usesClientLibrary?: boolean;
}

export interface WorldResult {
  readonly operations: number;
  readonly unknownOutcomes: number;
  readonly undecidedKeys: number;
  readonly watchEvents: number;
  readonly lockHolds: number;
  readonly orderedReads: number;
  readonly denials: number;
  readonly terms: number;
  readonly statesCompared: number;
  readonly steps: number;
  readonly simulatedMs: number;
}

const DEFAULT_CHAOS_MS = 8000;
export const DEFAULT_OPERATIONS = 120;
/** The time limit for a new cluster to accept its first write. */
const BEGIN_MS = 20_000;
/**
 * The time limit after the faults end for clients to finish, servers to catch up and watchers to converge.
 * The product's longest waits are the 9 s keepalive timeout and the 7 s for which a request waits for a
 * leader.
 */
const RECOVERY_MS = 30_000;
const COMPARE_EVERY_MS = 250;
/** The time limit for watchers and servers to converge after the last write. */
const CONVERGENCE_MS = 10_000;
/** The time limit for a healthy watcher to receive a change. */
const PROMPTLY_MS = 400;
const PROMPT_ROUNDS = 4;
const KEY_LIFE_MS = 1500;
const KEYS = 'key/';
const WATCHED = 'watched/';
const MAX_SERVERS = 7;

/**
 * Runs one history. Checks Raft's invariants after every event and the clients' observations at the end.
 *
 * @throws Violation if a check fails
 * @throws RangeError if clients could fail for a minute unnoticed. These agents lack the API that the doctor rule needs.
 */
export async function runWorld(options: WorldOptions): Promise<WorldResult> {
  if ((options.chaosMs ?? DEFAULT_CHAOS_MS) + RECOVERY_MS >= BAD_MINUTE_MS)
    throw new RangeError(`the doctor rule needs a fault phase under ${BAD_MINUTE_MS - RECOVERY_MS} ms`);
  const world = new World(options);
  const onRejection = (error: unknown) => world.fail(new Violation(`unhandled rejection: ${stackOf(error)}`));
  process.on('unhandledRejection', onRejection);
  try {
    await world.run();
    return world.result();
  } finally {
    process.off('unhandledRejection', onRejection);
  }
}

/** The fault schedule for a seed. */
export function faultsOf({ seed, chaosMs = DEFAULT_CHAOS_MS }: WorldOptions): readonly Fault[] {
  return planFaults(seed, chaosMs, sizesOf(seed));
}

function sizesOf(seed: number) {
  const random = new SeededRandom(seed * 7919 + 2);
  return {
    servers: random.next() < 0.75 ? 3 : 5,
    agents: 1 + randomInt(random, 2),
    gateways: 1 + randomInt(random, 2),
  };
}

class World implements ServerObserver {
  readonly #options: WorldOptions;
  readonly #clock = new SimulatedClock();
  readonly #random: Random;
  readonly #seeds: SeededRandom;
  readonly #links: Links;
  readonly #context: SimulationContext;
  readonly #servers: ServerAgent[] = [];
  readonly #agents: ClientAgent[] = [];
  readonly #gateways: Gateway[] = [];
  readonly #machines: Process[] = [];
  readonly #faultInjector: FaultInjector;
  readonly #invariants = new Invariants();
  readonly #states = new StateComparison();
  readonly #lastApplied = new WeakMap<ServerAgent, { incarnation: number; index: number }>();
  readonly #operations: KvOperation[] = [];
  readonly #holds: Hold[] = [];
  readonly #reads: IndexedRead[] = [];
  readonly #faults: readonly Fault[];
  readonly #watchers: Watcher[] = [];
  readonly #recorder: Recorder = {
    clock: this.#clock,
    trace: (line) => this.#trace(line),
    denials: new Denials(),
    failures: [],
    record: (operation) => void this.#operations.push(operation),
    isOver: () => this.#isChaosOver,
  };
  #outsiders = 0;
  #violation: unknown;
  #isChaosOver = false;
  #steps = 0;
  #undecided = 0;
  #nextCompareMs = 0;

  constructor(options: WorldOptions) {
    this.#options = options;
    this.#faults = options.faults ?? faultsOf(options);
    this.#seeds = new SeededRandom(options.seed * 7919 + 1);
    this.#random = new SeededRandom(this.#seeds.nextUint32());
    this.#links = new Links(new SeededRandom(this.#seeds.nextUint32()));
    this.#context = {
      clock: this.#clock,
      random: this.#random,
      sockets: new SocketNetwork(this.#clock, this.#links),
      http: new HttpNetwork(this.#clock, this.#links),
      oracle: new PoolOracle(this.#clock, this.#links, new SeededRandom(this.#seeds.nextUint32())),
      sizes: this.#chooseSizes(),
      log: options.withLogs === true ? (line) => this.#trace(line) : undefined,
    };
    const { agents, gateways, servers } = sizesOf(options.seed);
    for (let i = 0; i < servers; i++) this.#addServer(servers);
    for (let i = 0; i < agents; i++)
      this.#addMachine(this.#agents, new ClientAgent(this.#host('agent'), this.#context));
    const seeds = [...this.#servers, ...this.#agents].map(({ host }) => host);
    for (let i = 0; i < gateways; i++)
      this.#addMachine(
        this.#gateways,
        new Gateway(this.#host('gateway'), this.#context, seeds, this.#chooseSettings()),
      );
    this.#faultInjector = new FaultInjector({
      around: this.#context,
      links: this.#links,
      servers: this.#servers,
      agents: this.#agents,
      gateways: this.#gateways,
      machines: this.#machines,
      addServer: () => {
        if (this.#servers.length < MAX_SERVERS) this.#addServer(0).boot();
      },
      trace: (line) => this.#trace(line),
    });
  }

  async run(): Promise<void> {
    const { chaosMs = DEFAULT_CHAOS_MS } = this.#options;
    for (const machine of this.#machines) machine.boot();
    await this.#until('responsive leader', this.#setUp(), BEGIN_MS);
    this.#trace('the faults begin');
    const termsBefore = this.#invariants.termCount;
    this.#faultInjector.schedule(this.#faults);
    const clients = this.#startClients();
    await this.#advance(chaosMs);
    this.#trace('the faults end');
    this.#isChaosOver = true;
    this.#faultInjector.heal();
    await this.#until('recovery', this.#recover(clients), RECOVERY_MS);
    await this.#states.check(this.#servers);
    this.#undecided = verifyOperations(this.#operations);
    verifyLocks(this.#holds);
    verifyReadOrder(this.#reads);
    this.#recorder.denials.verify();
    if (!delaysOnlyWrites(this.#faults)) return;
    if (this.#invariants.termCount > termsBefore) throw new Violation('slow disks: the leader changed');
    const [failure] = this.#recorder.failures;
    if (failure !== undefined) throw new Violation(`slow disks: ${failure}`);
  }

  result(): WorldResult {
    return {
      operations: this.#operations.length,
      unknownOutcomes: this.#operations.filter(({ output }) => output === undefined).length,
      undecidedKeys: this.#undecided,
      watchEvents: this.#watchers.reduce((sum, { events }) => sum + events.length, 0),
      lockHolds: this.#holds.length,
      orderedReads: this.#reads.length,
      denials: this.#recorder.denials.count,
      terms: this.#invariants.termCount,
      statesCompared: this.#states.compared,
      steps: this.#steps,
      simulatedMs: Math.round(this.#clock.monotonicMs()),
    };
  }

  fail(violation: unknown): void {
    this.#violation ??= violation;
  }

  applied(server: ServerAgent, index: number, data: Uint8Array): void {
    const lastApplied = this.#lastApplied.get(server);
    const before = lastApplied?.incarnation === server.incarnation ? lastApplied.index : 0;
    this.#lastApplied.set(server, { incarnation: server.incarnation, index });
    this.#recorder.denials.applied(index, data);
    try {
      const command = Buffer.from(data).toString('latin1');
      this.#invariants.applied(server, { index: index as never, command } as never, before);
    } catch (error) {
      this.fail(error);
    }
  }

  restored(server: ServerAgent): void {
    this.#lastApplied.delete(server);
  }

  failed(server: ServerAgent, error: Error): void {
    if (this.#faultInjector.explains(server)) return;
    this.fail(new Violation(`${server.host.name} has failed: ${stackOf(error)}`));
  }

  #chooseSizes(): RaftSizes {
    const pick = (...values: readonly number[]) => values[randomInt(this.#random, values.length)] ?? 1;
    return {
      // Small segments would triple the syncs of nearly every write.
      segmentBytes: delaysOnlyWrites(this.#faults) ? 1_000_000 : pick(2000, 20_000, 1_000_000),
      snapshotThreshold: pick(20, 100, 10_000),
      snapshotIntervalMs: pick(200, 1000),
      trailingLogs: pick(0, 10, 1000),
      maxEntriesPerAppend: pick(1, 4, 64),
    };
  }

  /** With the default deadline, a gateway would outlast every fault and never report a failed write. */
  #chooseSettings(): Record<string, string> {
    const givesUp = this.#random.next() < 0.5 && !delaysOnlyWrites(this.#faults);
    return { GATEWAY_TOKEN, ...(givesUp && { GATEWAY_RETRY_DEADLINE: '500ms' }) };
  }

  #addServer(expect: number): ServerAgent {
    const server = new ServerAgent(this.#host('server'), this.#context, this, expect);
    return this.#addMachine(this.#servers, server);
  }

  #addMachine<M extends Process>(kind: M[], machine: M): M {
    kind.push(machine);
    this.#machines.push(machine);
    return machine;
  }

  #host(kind: string): Host {
    const number = this.#machines.length + 1;
    const host = new Host(`${kind}-${number}`, `10.0.0.${number}`, this.#clock, this.#seeds);
    this.#context.sockets.add(host);
    return host;
  }

  /** Waits until the cluster accepts writes, and registers the node for lock sessions. */
  async #setUp(): Promise<void> {
    const body = JSON.stringify({ Node: LOCK_NODE, Address: '10.9.9.9' });
    await this.#succeed(this.#access(0), { method: 'PUT', target: '/v1/catalog/register', body });
    for (const access of this.#entryPoints())
      await this.#succeed(access, { method: 'GET', target: `/v1/kv/${KEYS}?keys&consistent` }, [404]);
  }

  /** Retries a request until it has one of the given statuses. */
  async #succeed(access: Access, request: HttpRequestText, statuses = [200]): Promise<HttpResponseText> {
    for (;;) {
      const outcome = await sendRequest(this.#recorder, access, request);
      if (outcome.kind === 'answer' && statuses.includes(outcome.answer.status)) return outcome.answer;
      this.#trace(`${request.method} ${request.target} via ${access.name}: ${describe(outcome)}`);
      await sleep(this.#clock, 100);
    }
  }

  /** Routes two thirds of the clients through a gateway and the rest directly to an agent. */
  #access(number: number): Access {
    const gateway = this.#gateways[number % this.#gateways.length];
    if (gateway !== undefined && number % 3 !== 2) return gateway;
    const start = randomInt(this.#random, this.#agents.length + this.#servers.length);
    return this.#directly(() => {
      const agents = [...this.#agents, ...this.#livingServers()];
      return (agents[start % agents.length] ?? agents[0])?.host;
    });
  }

  #directly(agentNow: () => Host | undefined): Access {
    const number = ++this.#outsiders;
    const host = new Host(`client-${number}`, `10.0.1.${number}`, this.#clock, this.#seeds);
    host.boot();
    return directAccess(host, () => agentNow() ?? host, this.#context);
  }

  #livingServers(): readonly ServerAgent[] {
    return this.#servers.filter((server) => !this.#faultInjector.isDecommissioned(server));
  }

  #entryPoints(): Access[] {
    const agents = [...this.#agents, ...this.#livingServers()];
    return [...this.#gateways, ...agents.map(({ host }) => this.#directly(() => host))];
  }

  #startClients(): Promise<unknown>[] {
    const { operations = DEFAULT_OPERATIONS } = this.#options;
    const recorder = this.#recorder;
    const work: Promise<unknown>[] = [];
    const client = () => {
      const number = work.length + 1;
      const random = new SeededRandom(this.#seeds.nextUint32());
      return { number, random, recorder, access: this.#access(number) };
    };
    const thinkMs = 20 + this.#random.next() * 60;
    for (let i = 0; i < 5; i++) work.push(runKvClient({ ...client(), operations, thinkMs, keyAt }));
    for (let i = 0; i < 2; i++)
      work.push(
        runKvClient({
          ...client(),
          operations,
          thinkMs: 3 * thinkMs,
          keyAt: (_nowMs, random) => `${WATCHED}${randomInt(random, 3)}`,
        }),
      );
    for (let i = 0; i < 3; i++) {
      const held = (hold: Hold) => void this.#holds.push(hold);
      const locker = { ...client(), key: 'lock', rounds: operations, held };
      work.push(
        this.#options.usesClientLibrary
          ? runLibraryLocker({ ...locker, access: this.#access(3 * i) })
          : runLocker(locker),
      );
    }
    const target = `/v1/kv/${KEYS}?keys`;
    work.push(runReader({ ...client(), accesses: this.#entryPoints(), target, reads: this.#reads }));
    for (let i = 0; i < 3; i++)
      this.#watchers.push(startWatcher(`watcher ${i + 1}`, this.#access(i), WATCHED, recorder));
    return work;
  }

  /** Verifies that the cluster recovers promptly and without intervention after the faults. */
  async #recover(clients: readonly Promise<unknown>[]): Promise<void> {
    await Promise.all(clients);
    this.#trace('all clients are done');
    const entryPoints = this.#entryPoints();
    for (const [i, access] of entryPoints.entries())
      await this.#succeed(access, { method: 'PUT', target: `/v1/kv/${WATCHED}last/${i}`, body: access.name });
    await this.#readEverything(entryPoints);
    await this.#advanceUntil(CONVERGENCE_MS, await this.#watchersConverged());
    for (let round = 1; round <= PROMPT_ROUNDS; round++) {
      const target = `/v1/kv/${WATCHED}last/round`;
      const method = round % 2 === 1 ? 'PUT' : 'DELETE';
      await this.#succeed(this.#access(0), { method, target, body: `${round}` });
      const haveConverged = await this.#watchersConverged();
      await this.#advanceUntil(PROMPTLY_MS, haveConverged);
      if (!haveConverged()) break;
    }
    verifyWatchers(this.#watchers, await this.#watchedNow());
    for (const watcher of this.#watchers) watcher.stop();
    await this.#advanceUntil(CONVERGENCE_MS, () => haveCaughtUp(this.#servers));
    if (!haveCaughtUp(this.#servers))
      throw new Violation(`liveness: not all have caught up: ${describeServers(this.#servers)}`);
  }

  /** Records a final read of every key, which exposes lost acknowledged writes. */
  async #readEverything(entryPoints: readonly Access[]): Promise<void> {
    const keys = [...new Set(this.#operations.map(({ key }) => key))];
    for (const [i, key] of keys.entries()) {
      const access = entryPoints[i % entryPoints.length] ?? this.#access(0);
      const reader = { number: 0, random: this.#random, recorder: this.#recorder, access };
      while ((await operate(reader, key, { kind: 'get' })) === undefined) await sleep(this.#clock, 100);
    }
  }

  /** Reads the current state of the watched keys. */
  async #watchedNow(): Promise<WatchView> {
    const target = `/v1/kv/${WATCHED}?recurse&consistent`;
    const response = await this.#succeed(this.#access(0), { method: 'GET', target }, [200, 404]);
    return response.status === 404 ? {} : viewOf(response.text);
  }

  /** @returns a predicate that tests whether every watcher has seen the current state */
  async #watchersConverged(): Promise<() => boolean> {
    const view = await this.#watchedNow();
    return () => this.#watchers.every(({ events }) => isDeepStrictEqual(events.at(-1)?.view, view));
  }

  /** Waits up to `limitMs` for a condition. The caller must check it afterwards. */
  async #advanceUntil(limitMs: number, condition: () => boolean): Promise<void> {
    for (let waitedMs = 0; !condition() && waitedMs < limitMs; waitedMs += 50) await sleep(this.#clock, 50);
  }

  async #until(what: string, work: Promise<unknown>, limitMs: number): Promise<void> {
    let isDone = false;
    work.then(
      () => {
        isDone = true;
      },
      (error: unknown) => this.fail(error),
    );
    const endMs = this.#clock.monotonicMs() + limitMs;
    while (!isDone) {
      if (this.#clock.monotonicMs() >= endMs)
        throw new Violation(`liveness: no ${what} within ${limitMs} ms: ${describeServers(this.#servers)}`);
      await this.#advance(20);
    }
  }

  /** Advances time and checks the invariants after every event. */
  async #advance(ms: number): Promise<void> {
    const endMs = this.#clock.monotonicMs() + ms;
    await this.#endOfTurn();
    for (;;) {
      const dueMs = this.#clock.nextDueMs();
      if (dueMs === undefined || dueMs > endMs) break;
      this.#clock.fireNext();
      await this.#endOfTurn();
      if (this.#clock.monotonicMs() >= this.#nextCompareMs) {
        this.#nextCompareMs = this.#clock.monotonicMs() + COMPARE_EVERY_MS;
        await this.#states.check(this.#servers);
      }
    }
    this.#clock.advance(Math.max(0, endMs - this.#clock.monotonicMs()));
  }

  /** Runs all work that the last event triggered, including end-of-turn flushes. */
  async #endOfTurn(): Promise<void> {
    this.#steps++;
    await new Promise((resolve) => setImmediate(resolve));
    await new Promise((resolve) => setImmediate(resolve));
    this.#invariants.check(this.#servers);
    if (this.#violation !== undefined) throw this.#violation;
  }

  #trace(line: string): void {
    this.#options.trace?.(`${this.#clock.monotonicMs().toFixed(1).padStart(9)} ${line}`);
  }
}

function keyAt(nowMs: number, random: Random): string {
  return `${KEYS}${Math.floor(nowMs / KEY_LIFE_MS)}/${randomInt(random, 2)}`;
}

function stackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
