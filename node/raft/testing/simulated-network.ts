/** A simulated network with delay, loss, duplication, reordering and one-way partitions. */

import type { Clock, Random } from '../../../shared/env.ts';
import type { PeerLink, PeerNetwork, PeerReceiver, RaftPeer } from '../types.ts';

export interface NetworkFaults {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
  /** Per-message probabilities, 0–1. */
  readonly loss: number;
  readonly duplication: number;
  /** Whether a message may arrive before an earlier one. */
  readonly reordering: boolean;
}

export const NO_FAULTS: NetworkFaults = {
  minDelayMs: 0.5,
  maxDelayMs: 1,
  loss: 0,
  duplication: 0,
  reordering: false,
};

interface Host {
  joined: Parameters<PeerNetwork['join']> | undefined;
  readonly links: Set<Link>;
}

/** A message arrives whole or not at all. */
export class SimulatedNetwork {
  readonly clock: Clock;
  readonly random: Random;
  faults: NetworkFaults = NO_FAULTS;
  readonly #hosts = new Map<string, Host>();
  readonly #cuts = new Set<string>();
  readonly #pausedUntilMs = new Map<string, number>();

  constructor(clock: Clock, random: Random) {
    this.clock = clock;
    this.random = random;
  }

  /** Adds a host, replacing any previous one at that address. */
  join(address: string): PeerNetwork {
    const host: Host = { joined: undefined, links: new Set() };
    this.#hosts.set(address, host);
    return {
      join: (...joined) => {
        host.joined = joined;
      },
      connect: (peer, closed) => this.#connect(address, host, peer, closed),
    };
  }

  /** Simulates a process crash: closes the host's streams and drops its in-flight messages. */
  leave(address: string): void {
    const host = this.#hosts.get(address);
    this.#hosts.delete(address);
    for (const link of [...(host?.links ?? [])]) link.end();
  }

  /** Drops all traffic in one direction. Streams stay open, as in a real partition. */
  cut(from: string, to: string): void {
    this.#cuts.add(`${from} ${to}`);
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.has(`${from} ${to}`);
  }

  heal(): void {
    this.#cuts.clear();
  }

  /** Simulates a process pause by delaying delivery to the address. */
  pause(address: string, untilMs: number): void {
    this.#pausedUntilMs.set(address, untilMs);
  }

  /** Runs now, or when the paused process resumes, just after its timers as in a real event loop. */
  whenAwake(address: string, run: () => void): void {
    const leftMs = (this.#pausedUntilMs.get(address) ?? 0) - this.clock.monotonicMs();
    if (leftMs <= 0) run();
    else this.clock.setTimer(leftMs + 0.1, run);
  }

  delayMs(): number {
    const { minDelayMs, maxDelayMs } = this.faults;
    return minDelayMs + this.random.next() * (maxDelayMs - minDelayMs);
  }

  #connect(from: string, host: Host, peer: RaftPeer, closed: () => void): PeerLink {
    const link = new Link(this, from, peer.address, closed);
    this.clock.setTimer(this.delayMs(), () => {
      const target = this.#hosts.get(peer.address);
      const isConnected = !this.isCut(from, peer.address) && !this.isCut(peer.address, from);
      const [, accept] = target?.joined ?? [];
      const [self] = host.joined ?? [];
      try {
        if (target === undefined || accept === undefined || self === undefined || !isConnected)
          throw new Error('peer is unreachable');
        const inbound = { id: self.from, address: self.address, close: () => link.close() };
        link.open(accept(inbound), [host.links, target.links]);
      } catch {
        link.end();
      }
    });
    return link;
  }
}

/** A one-way link between two hosts. Invariant: nothing is delivered after it ends. */
class Link implements PeerLink {
  readonly #network: SimulatedNetwork;
  readonly #from: string;
  readonly #to: string;
  readonly #closed: () => void;
  #receiver: PeerReceiver | undefined;
  #waiting: Uint8Array[] = [];
  #holders: readonly Set<Link>[] = [];
  #isOver = false;
  #notBeforeMs = 0;

  constructor(network: SimulatedNetwork, from: string, to: string, closed: () => void) {
    this.#network = network;
    this.#from = from;
    this.#to = to;
    this.#closed = closed;
  }

  open(receiver: PeerReceiver, holders: readonly Set<Link>[]): void {
    if (this.#isOver) return;
    this.#receiver = receiver;
    this.#holders = holders;
    for (const links of holders) links.add(this);
    for (const message of this.#waiting.splice(0)) this.send(message);
  }

  send(...parts: readonly Uint8Array[]): boolean {
    if (this.#isOver) return false;
    const message = new Uint8Array(Buffer.concat(parts));
    const { faults, random } = this.#network;
    if (this.#receiver === undefined) this.#waiting.push(message);
    else if (random.next() >= faults.loss) {
      this.#deliverLater(message);
      if (random.next() < faults.duplication) this.#deliverLater(message);
    }
    return true;
  }

  /** Closes the link. Both sides are notified after a network delay. */
  close(): void {
    this.#network.clock.setTimer(this.#network.delayMs(), () => this.end());
  }

  /** Closes both sides immediately. */
  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const links of this.#holders) links.delete(this);
    this.#receiver?.closed();
    this.#closed();
  }

  #deliverLater(message: Uint8Array): void {
    const { clock, faults } = this.#network;
    const now = clock.monotonicMs();
    const atMs = Math.max(now + this.#network.delayMs(), this.#notBeforeMs);
    if (!faults.reordering) this.#notBeforeMs = atMs;
    clock.setTimer(atMs - now, () => {
      if (this.#network.isCut(this.#from, this.#to)) return;
      this.#network.whenAwake(this.#to, () => {
        if (!this.#isOver) this.#receiver?.message(message);
      });
    });
  }
}
