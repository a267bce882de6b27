/** The ground truth of the reachability simulation: which instances are up, and which agents can reach them. */

import { type CheckProbe, critical, passing } from '../../../node/agent/checks/types.ts';
import { type Clock, type Random, sleep } from '../../../shared/env.ts';
import { byRendezvous } from '../../../shared/rendezvous.ts';
import { CLIENTS } from '../secured/cluster.ts';

export const INTERVAL_MS = 5000;
export const TIMEOUT_MS = 6000;
export const TTL_MS = 15_000;
export const DEREGISTER_AFTER_MS = 60_000;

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

const APPLICATIONS = ['holding', 'udp', 'crashing', 'hanging'] as const;

export class Instance {
  readonly id: string;
  readonly behaviour: Behaviour;
  readonly hasTtl: boolean;
  isUp = true;
  /** When `isUp` last changed. */
  sinceMs = 0;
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
  }

  set(isUp: boolean, nowMs: number): void {
    this.isUp = isUp;
    this.sinceMs = nowMs;
  }

  get isApplication(): boolean {
    return APPLICATIONS.some((each) => each === this.behaviour);
  }

  /** The agent that has it when nothing is wrong. */
  get home(): string {
    return byRendezvous(this.id, CLIENTS, (name) => name)[0] ?? '';
  }

  get definition(): object {
    const { behaviour, hasTtl, id } = this;
    const timing = hasTtl
      ? { TTL: behaviour === 'toggled' ? '1h' : `${TTL_MS}ms` }
      : {
          TCP: `${id}:80`,
          Interval: `${behaviour === 'flapping' || behaviour === 'elusive' ? 1000 : INTERVAL_MS}ms`,
          Timeout: `${TIMEOUT_MS}ms`,
          ...(behaviour === 'crashing' && { FailuresBeforeCritical: 3 }),
        };
    const isKept = ['flapping', 'secluded', 'crashing'].includes(behaviour);
    const Check = {
      ...timing,
      Status: 'passing',
      ...(!isKept && { DeregisterCriticalServiceAfter: `${DEREGISTER_AFTER_MS}ms` }),
    };
    return { ID: id, Name: 'a-app', Address: id, Port: 80, Check };
  }

  probe(node: string, timeoutMs: number, random: Random, clock: Clock): CheckProbe {
    return async () => {
      const failure = this.cuts.get(node) ?? this.#failure(random, clock.monotonicMs());
      await sleep(clock, failure === 'dropped' ? timeoutMs : 1 + 20 * random.next());
      if (failure === undefined) return passing('connected');
      return { ...critical(failure), isRefused: failure === 'refused' };
    };
  }

  /** An instance that is down refuses connections or drops them, depending on its ID. */
  #failure(random: Random, nowMs: number): 'refused' | 'dropped' | undefined {
    const { behaviour, id } = this;
    if (behaviour === 'udp') return 'refused';
    if (behaviour === 'flapping') return random.next() < 0.4 ? 'refused' : undefined;
    if (this.isUp || behaviour === 'hanging' || nowMs < this.listenerClosesMs) return undefined;
    return id.endsWith('3') && behaviour !== 'crashing' ? 'dropped' : 'refused';
  }
}
