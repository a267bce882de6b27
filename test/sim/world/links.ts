/** The links between simulated machines: latency, loss, duplication and partitions. */

import type { Random } from '../../../shared/env.ts';

export interface NetworkConditions {
  readonly minDelayMs: number;
  readonly maxDelayMs: number;
  /** Probabilities per message. On TCP, loss causes a delay instead. */
  readonly loss: number;
  readonly duplication: number;
  /** Whether messages that do not share a stream, and messages of Raft, may overtake each other. */
  readonly reordering: boolean;
}

export const HEALTHY_NETWORK: NetworkConditions = {
  minDelayMs: 0.2,
  maxDelayMs: 0.8,
  loss: 0,
  duplication: 0,
  reordering: false,
};

/** The retransmission timeout, without backoff. */
export const RETRANSMIT_MS = 200;

/** Invariant: cuts are reference-counted per direction, so they can overlap. */
export class Links {
  readonly random: Random;
  weather: NetworkConditions = HEALTHY_NETWORK;
  readonly #cuts = new Map<string, number>();
  readonly #clogs = new Map<string, number>();

  constructor(random: Random) {
    this.random = random;
  }

  cut(from: string, to: string): void {
    this.#change(this.#cuts, `${from}>${to}`, 1);
  }

  heal(from: string, to: string): void {
    this.#change(this.#cuts, `${from}>${to}`, -1);
  }

  /** Adds latency in one direction. */
  clog(from: string, to: string, extraMs: number): void {
    this.#change(this.#clogs, `${from}>${to}`, extraMs);
  }

  isCut(from: string, to: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(`${from}>${to}`);
  }

  isConnected(a: string, b: string): boolean {
    return !this.isCut(a, b) && !this.isCut(b, a);
  }

  /** How long one message takes, milliseconds. */
  delayMs(from: string, to: string): number {
    const { minDelayMs, maxDelayMs } = this.weather;
    const clogMs = this.#clogs.size === 0 ? 0 : (this.#clogs.get(`${from}>${to}`) ?? 0);
    return minDelayMs + this.random.next() * (maxDelayMs - minDelayMs) + clogMs;
  }

  /** Like `delayMs`, including retransmissions. */
  reliableDelayMs(from: string, to: string): number {
    let delayMs = this.delayMs(from, to);
    for (let i = 0; i < 5 && this.isLost(); i++) delayMs += RETRANSMIT_MS;
    return delayMs;
  }

  isLost(): boolean {
    const { loss } = this.weather;
    return loss > 0 && this.random.next() < loss;
  }

  isDuplicated(): boolean {
    const { duplication } = this.weather;
    return duplication > 0 && this.random.next() < duplication;
  }

  #change(counts: Map<string, number>, link: string, by: number): void {
    const count = (counts.get(link) ?? 0) + by;
    if (count > 0) counts.set(link, count);
    else counts.delete(link);
  }
}
