/**
 * A stand-in for gossip: an oracle that derives membership from the link state and propagates it with a
 * delay.
 */

import type { GossipEvent, GossipMember, GossipPool, MemberStatus } from '../../../node/gossip/types.ts';
import { type Random, randomInt } from '../../../shared/env.ts';
import type { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import type { Host } from './host.ts';
import type { Links } from './links.ts';

const CHECK_MS = 500;
/** An agent that most others cannot reach for this long is declared failed. */
const SUSPICION_MS = 2000;
const SPREAD_MS = 400;

interface View {
  readonly host: Host;
  readonly incarnation: number;
  readonly members: Map<string, GossipMember>;
  readonly listeners: Set<(event: GossipEvent) => void>;
}

interface Known {
  readonly host: Host;
  member: GossipMember;
  unreachableSinceMs: number | undefined;
}

const EVENTS: Partial<Record<MemberStatus, 'member-join' | 'member-leave' | 'member-failed'>> = {
  alive: 'member-join',
  left: 'member-leave',
  failed: 'member-failed',
};

/**
 * Invariant: each running agent has one view, which changes only through updates that reach the agent, in
 * order.
 */
export class PoolOracle {
  /** Hosts whose gossip gets through cut links. */
  readonly exempt = new Set<Host>();
  readonly #clock: SimulatedClock;
  readonly #links: Links;
  readonly #random: Random;
  readonly #known = new Map<string, Known>();
  readonly #views = new Map<Host, View>();

  constructor(clock: SimulatedClock, links: Links, random: Random) {
    this.#clock = clock;
    this.#links = links;
    this.#random = random;
    this.#clock.setTimer(CHECK_MS, () => this.#check());
  }

  /** The agent's process joins the pool. */
  join(host: Host, member: GossipMember): GossipPool {
    const members = new Map([...this.#known.values()].map((known) => [known.member.name, known.member]));
    const view: View = { host, incarnation: host.incarnation, members, listeners: new Set() };
    this.#views.set(host, view);
    members.set(member.name, member);
    this.#known.set(member.name, {
      host,
      member: { ...member, status: 'none' },
      unreachableSinceMs: undefined,
    });
    this.#broadcastStatus(member.name, 'alive');
    return this.#poolOf(view, member.name);
  }

  forget(name: string): void {
    this.#broadcastStatus(name, 'left');
  }

  /** Declares an agent failed. If it is reachable, it refutes that within half a second. */
  accuse(name: string): void {
    this.#broadcastStatus(name, 'failed');
  }

  #poolOf(view: View, name: string): GossipPool {
    return {
      start: async () => {},
      join: async () => 1,
      leave: async () => this.#broadcastStatus(name, 'left'),
      shutdown: async () => {},
      members: () => [...view.members.values()],
      isSuspect: () => false,
      localMember: () => {
        const own = view.members.get(name);
        if (own === undefined) throw new Error(`no member ${name}`);
        return own;
      },
      setTags: (tags) => {
        const known = this.#known.get(name);
        if (known === undefined) return;
        known.member = { ...known.member, tags };
        view.members.set(name, { ...(view.members.get(name) ?? known.member), tags });
        for (const other of this.#views.values())
          if (other !== view) this.#spread(other, known.member, known.host);
      },
      forceLeave: async (other) => {
        if (this.#known.get(other)?.member.status === 'failed') this.#broadcastStatus(other, 'left');
      },
      fireEvent: () => {},
      gossipKeys: () => [],
      coordinate: () => ({ Vec: [0, 0, 0, 0, 0, 0, 0, 0], Error: 1.5, Adjustment: 0, Height: 1e-5 }),
      coordinateOf: () => undefined,
      stats: () => ({}),
      subscribe: (listener) => {
        view.listeners.add(listener);
        return () => view.listeners.delete(listener);
      },
      keyOperation: () => Promise.reject(new Error('this pool has no keys')),
      peek: async () => ({ members: [], isComplete: true }),
      rejoinFromSnapshot: async () => 0,
      recordedAddress: () => undefined,
    };
  }

  #check(): void {
    this.#clock.setTimer(CHECK_MS, () => this.#check());
    const nowMs = this.#clock.monotonicMs();
    for (const known of this.#known.values()) {
      const { name, status } = known.member;
      if (status === 'left' && !this.#isReachable(known.host)) continue;
      if (this.#isReachable(known.host)) {
        known.unreachableSinceMs = undefined;
        if (status !== 'alive' && this.#views.get(known.host)?.incarnation === known.host.incarnation)
          this.#broadcastStatus(name, 'alive');
        continue;
      }
      known.unreachableSinceMs ??= nowMs;
      if (status === 'alive' && nowMs - known.unreachableSinceMs >= SUSPICION_MS)
        this.#broadcastStatus(name, 'failed');
    }
  }

  #isReachable(host: Host): boolean {
    if (!host.isUp || host.isPaused) return false;
    if (this.exempt.has(host)) return true;
    const others = [...this.#views.keys()].filter((other) => other !== host && other.isUp);
    const reaching = others.filter((other) => this.#links.isConnected(host.ip, other.ip));
    return others.length === 0 || 2 * reaching.length >= others.length;
  }

  #broadcastStatus(name: string, status: MemberStatus): void {
    const known = this.#known.get(name);
    if (known === undefined || known.member.status === status) return;
    known.member = { ...known.member, status };
    const { member } = known;
    for (const view of this.#views.values()) this.#spread(view, member, known.host);
  }

  /** Delivers an update after a random delay, once the agent is reachable. */
  #spread(view: View, member: GossipMember, subject: Host): void {
    const delayMs = view.host === subject ? 0 : 1 + randomInt(this.#random, SPREAD_MS);
    this.#clock.setTimer(delayMs, () => {
      if (this.#views.get(view.host) !== view) return;
      if (view.host !== subject && !this.#isReachable(view.host) && view.host.isUp) {
        this.#spread(view, member, subject);
        return;
      }
      view.host.run(view.incarnation, () => {
        // Use the latest status, because a newer update may have overtaken this one.
        const newest = this.#known.get(member.name)?.member ?? member;
        const before = view.members.get(member.name);
        view.members.set(member.name, newest);
        const kind = EVENTS[newest.status];
        if (kind === undefined || (before?.status === newest.status && view.host !== subject)) return;
        for (const listener of [...view.listeners]) listener({ kind, members: [newest] });
      });
    });
  }
}
