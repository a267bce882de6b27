/** Deduplicates, delivers and rebroadcasts user events, and drops stale ones. */

import type { RecentEvents } from '../codec/serf-messages.ts';
import { encodeSerfMessage, type UserEvent } from '../codec/serf-messages.ts';
import { log, queueBroadcast, type SerfContext } from './context.ts';
import { isPlausible, LamportClock } from './lamport-clock.ts';

/** Invariant: nothing before `#minTime` is delivered, and nothing twice while the ring remembers it. */
export class UserEvents {
  readonly clock = new LamportClock();
  readonly #ring = new EventRing();
  readonly #context: SerfContext;
  #minTime: bigint;

  constructor(context: SerfContext) {
    const remembered = context.config.clocks.event;
    this.#context = context;
    this.clock.witness(remembered);
    this.#minTime = remembered === 0n || !isPlausible(remembered) ? 0n : remembered + 1n;
  }

  /** The ring's slots, for a push/pull. */
  slots(): readonly (RecentEvents | undefined)[] {
    return this.#ring.slots();
  }

  /** @returns whether the event is new and should be rebroadcast */
  receive(event: UserEvent): boolean {
    this.clock.witness(event.lTime);
    if (event.lTime < this.#minTime) return false;
    const { lTime, name, payload } = event;
    const verdict = this.#ring.record(lTime, name, payload, this.clock.time);
    if (verdict === 'too-old') {
      const text = `received old event ${name} from time ${lTime} (current: ${this.clock.time})`;
      log(this.#context, 'WARN', text);
    }
    if (verdict !== 'new') return false;
    this.#context.effects.push({ kind: 'event', event: { kind: 'user', lTime, name, payload } });
    return true;
  }

  /** Delivers an event locally and broadcasts it. */
  fire(name: string, payload: Uint8Array, coalesce: boolean): void {
    const event: UserEvent = { type: 'user-event', lTime: this.clock.time, name, payload, coalesce };
    this.clock.increment();
    this.receive(event);
    queueBroadcast(this.#context, 'event', encodeSerfMessage(event));
  }

  /**
   * Merges a peer's recent events. With `ignoreOld`, events older than the peer's clock are never delivered.
   */
  merge(recent: readonly (RecentEvents | undefined)[], peerTime: bigint, ignoreOld: boolean): void {
    if (ignoreOld && peerTime > this.#minTime && isPlausible(peerTime)) this.#minTime = peerTime;
    for (const slot of recent) {
      if (slot === undefined) continue;
      for (const { name, payload } of slot.events)
        this.receive({ type: 'user-event', lTime: slot.lTime, name, payload, coalesce: false });
    }
  }
}

const SLOTS = 512;
/**
 * Limit on all buffered names and payloads. Exceeding it evicts the oldest slot, which only weakens
 * deduplication.
 */
const MAX_BYTES = 8 * 1024 * 1024;

type EventVerdict = 'new' | 'duplicate' | 'too-old';

interface Slot {
  readonly lTime: bigint;
  readonly events: { readonly name: string; readonly payload: Uint8Array }[];
}

/** Invariant: slot i holds events of one time t with t mod 512 = i; `#bytes` is the size of all of them and at most `MAX_BYTES`. */
class EventRing {
  readonly #slots = new Array<Slot | undefined>(SLOTS).fill(undefined);
  #bytes = 0;

  /** @param clock the event clock after it has witnessed the event */
  record(lTime: bigint, name: string, payload: Uint8Array, clock: bigint): EventVerdict {
    if (isOlderThanRing(lTime, clock)) return 'too-old';
    const at = Number(lTime % BigInt(SLOTS));
    let slot = this.#slots[at];
    if (slot?.lTime === lTime) {
      const isKnown = slot.events.some(
        (seen) => seen.name === name && Buffer.compare(seen.payload, payload) === 0,
      );
      if (isKnown) return 'duplicate';
    } else {
      this.#clear(at);
      slot = { lTime, events: [] };
      this.#slots[at] = slot;
    }
    slot.events.push({ name, payload });
    this.#bytes += name.length + payload.length;
    while (this.#bytes > MAX_BYTES) this.#clear(this.#oldest());
    return 'new';
  }

  slots(): readonly (RecentEvents | undefined)[] {
    return this.#slots;
  }

  #clear(at: number): void {
    for (const event of this.#slots[at]?.events ?? [])
      this.#bytes -= event.name.length + event.payload.length;
    this.#slots[at] = undefined;
  }

  #oldest(): number {
    let oldest = 0;
    for (let at = 1; at < SLOTS; at++) {
      const slot = this.#slots[at];
      const held = this.#slots[oldest];
      if (slot !== undefined && (held === undefined || slot.lTime < held.lTime)) oldest = at;
    }
    return oldest;
  }
}

/** Whether a time is too old for the 512-slot ring to deduplicate. */
export function isOlderThanRing(lTime: bigint, clock: bigint): boolean {
  return clock > BigInt(SLOTS) && lTime < clock - BigInt(SLOTS);
}
