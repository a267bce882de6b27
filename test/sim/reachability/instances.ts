/** The ground truth of the reachability simulation: which instances are up, and which agents can reach them. */

import {
  type CheckConnection,
  type CheckProbe,
  critical,
  passing,
} from '../../../node/agent/checks/types.ts';
import { type Clock, type Random, sleep } from '../../../shared/env.ts';
import { byRendezvous } from '../../../shared/floating/rendezvous.ts';
import { NS_PER_MS } from '../../../shared/formats/durations.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { CRASH_DETECTION_META } from '../../../shared/model/floating.ts';
import { CLIENTS } from '../secured/cluster.ts';
import { HttpServer } from './http-server.ts';

export const INTERVAL_MS = 5000;
export const TIMEOUT_MS = 6000;
export const TTL_MS = 15_000;
export const DEREGISTER_AFTER_MS = 60_000;
export const SUCCESSES_BEFORE_PASSING = 3;
const ROLLING_INTERVAL_MS = 30_000;

/**
 * - `steady`: always up.
 * - `mortal`: goes down for good.
 * - `returning`: goes down until it is almost removed, and is then up but unreachable for its agent.
 * - `flapping`: each probe passes or fails at random.
 * - `elusive`: unreachable for whichever agent has it.
 * - `secluded`: only one agent can reach it.
 * - `toggled`: its application sets a long TTL check once after each move.
 *
 * The applications of `application.ts`:
 * - `holding`: always up.
 * - `udp`: always up, on a port that refuses TCP connections.
 * - `crashing`: is killed and restarted.
 * - `hanging`: stops its heartbeats for good, and keeps its sockets.
 * - `rolling`: is restarted in turn with the others, and warms up.
 * - `vanishing`: dies with its host, so that connections time out.
 * - `serial`: always up, and serves one connection at a time.
 */
export type Behaviour =
  | 'steady'
  | 'mortal'
  | 'returning'
  | 'flapping'
  | 'elusive'
  | 'secluded'
  | 'toggled'
  | (typeof APPLICATIONS)[number];

const APPLICATIONS = ['holding', 'udp', 'crashing', 'hanging', 'rolling', 'vanishing', 'serial'] as const;

export class Instance {
  readonly id: string;
  readonly behaviour: Behaviour;
  readonly hasTtl: boolean;
  /** The ID of its registration without crash detection, which has the same home. */
  readonly twinId: string;
  readonly server: HttpServer;
  isUp = true;
  /** When `isUp` last changed. */
  sinceMs = 0;
  /** When its warm-up ends. With a TTL check, it sends heartbeats from then on, whether or not they arrive. */
  readyMs = 0;
  /** The passing results of its HTTP check since `isUp` last changed. */
  passes = 0;
  /** The accepted connections that carried no request. */
  emptyConnections = 0;
  /** When its last heartbeat was acknowledged. A relay delays that, and the TTL starts only then. */
  heartbeatMs = 0;
  /** Until when a killed process still accepts connections. */
  listenerClosesMs = 0;
  /** The agents that cannot reach it, and how their probes fail. */
  readonly cuts = new Map<string, 'refused' | 'dropped'>();

  constructor(id: string, behaviour: Behaviour, hasTtl: boolean) {
    this.id = id;
    this.behaviour = behaviour;
    this.hasTtl = hasTtl;
    this.server = new HttpServer(behaviour === 'serial');
    let suffix = 0;
    while (homeOf(`${id}-twin${suffix}`) !== this.home) suffix++;
    this.twinId = `${id}-twin${suffix}`;
  }

  set(isUp: boolean, nowMs: number): void {
    this.isUp = isUp;
    this.sinceMs = nowMs;
    this.passes = 0;
  }

  get isApplication(): boolean {
    return APPLICATIONS.some((each) => each === this.behaviour);
  }

  /** Whether it has an HTTP check and the Meta key. */
  get isHttp(): boolean {
    return this.isApplication && !this.hasTtl && this.behaviour !== 'crashing';
  }

  get restarts(): boolean {
    return this.behaviour === 'crashing' || this.behaviour === 'rolling';
  }

  get intervalMs(): number {
    if (this.behaviour === 'rolling') return ROLLING_INTERVAL_MS;
    return this.behaviour === 'flapping' || this.behaviour === 'elusive' ? 1000 : INTERVAL_MS;
  }

  /** The agent that has it when nothing is wrong. */
  get home(): string {
    return homeOf(this.id);
  }

  get definition(): object {
    return { ...this.#definition(this.id), ...(this.isHttp && { Meta: { [CRASH_DETECTION_META]: 'true' } }) };
  }

  get twinDefinition(): object {
    return { ...this.#definition(this.twinId), Meta: { [CRASH_DETECTION_META]: 'false' } };
  }

  #definition(serviceId: string): object {
    const { behaviour, hasTtl, id } = this;
    const timing = hasTtl
      ? { TTL: behaviour === 'toggled' ? '1h' : `${TTL_MS}ms` }
      : {
          ...(this.isHttp ? { HTTP: `http://${id}:80/${serviceId}` } : { TCP: `${id}:80` }),
          Interval: `${this.intervalMs}ms`,
          Timeout: `${TIMEOUT_MS}ms`,
          ...(behaviour === 'crashing' && { FailuresBeforeCritical: 3 }),
          ...(behaviour === 'rolling' && { SuccessBeforePassing: SUCCESSES_BEFORE_PASSING }),
        };
    const isKept = ['flapping', 'secluded', 'crashing', 'rolling'].includes(behaviour);
    const Check = {
      ...timing,
      Status: 'passing',
      ...(!isKept && { DeregisterCriticalServiceAfter: `${DEREGISTER_AFTER_MS}ms` }),
    };
    return { ID: serviceId, Name: 'a-app', Address: id, Port: 80, Check };
  }

  probe(node: string, { HTTP, Timeout = 0 }: CheckDefinition, random: Random, clock: Clock): CheckProbe {
    return async () => {
      const failure = this.cuts.get(node) ?? this.#failure(random, clock.monotonicMs());
      await sleep(clock, failure === 'dropped' ? Timeout / NS_PER_MS : 1 + 20 * random.next());
      if (failure !== undefined) return { ...critical(failure), isRefused: failure === 'refused' };
      // A request that was in flight when the host vanished gets no response either.
      if (this.behaviour === 'vanishing' && !this.isUp) await sleep(clock, Timeout / NS_PER_MS);
      if (HTTP === undefined) this.emptyConnections++;
      else if (!this.isUp || clock.monotonicMs() < this.readyMs) return critical('not ready');
      else if (HTTP.endsWith(`/${this.id}`)) this.passes++;
      return passing('connected');
    };
  }

  connection(node: string, random: Random, clock: Clock): CheckConnection {
    return async (signal, responded) => {
      const failure = this.cuts.get(node) ?? this.#failure(random, clock.monotonicMs());
      await sleep(clock, failure === 'dropped' ? TIMEOUT_MS : 1 + 20 * random.next(), signal);
      if (failure !== undefined || !this.isUp) throw new Error(failure ?? 'reset');
      await this.server.serve(clock, signal, responded);
    };
  }

  /** An instance that is down refuses connections or drops them, depending on its ID. */
  #failure(random: Random, nowMs: number): 'refused' | 'dropped' | undefined {
    const { behaviour, id } = this;
    if (behaviour === 'udp') return 'refused';
    if (behaviour === 'flapping') return random.next() < 0.4 ? 'refused' : undefined;
    if (this.isUp || behaviour === 'hanging' || nowMs < this.listenerClosesMs) return undefined;
    return behaviour === 'vanishing' || (id.endsWith('3') && !this.restarts) ? 'dropped' : 'refused';
  }
}

function homeOf(id: string): string {
  return byRendezvous(id, CLIENTS, (name) => name)[0] ?? '';
}
