/** Indexes watchers by topic, so that a change visits only the affected ones. */

import { keysFrom } from './collections/byte-text.ts';
import type { KeyRange, MapSnapshot } from './collections/ordered-map.ts';
import { KV_KEY_PREFIX, KV_TREE_PREFIX, type Topic } from './topics.ts';

/**
 * - `changed`: data under the topic changed.
 * - `replaced`: the whole state was replaced.
 * - `forgotten`: a tombstone was removed. This may change a result's index but must not wake queries.
 */
export type ChangeKind = 'changed' | 'replaced' | 'forgotten';

type Watcher = (kind: ChangeKind) => void;

/** Maximum topics tracked for `touchedSince`. */
const MAX_TRACKED = 16_384;

/** From this range size on, `touchRange` iterates over watchers instead of keys. */
const MANY_KEYS = 1024;

/** The watchers of one topic. */
interface Slot {
  readonly watchers: Set<Watcher>;
  /** Where it is registered. */
  readonly table: Map<string, Slot>;
  readonly name: string;
}

/**
 * Invariants: a slot is registered exactly while it has watchers. `#treeLengths` counts the watched prefixes
 * by length, so matching a key takes one lookup per distinct length. While tracking is enabled,
 * `#lastTouched` holds the latest touch of each topic and key since `#trackedSince`.
 */
export class WatchRegistry {
  readonly #slots = new Map<Topic, Slot>();
  readonly #kvKeys = new Map<string, Slot>();
  readonly #kvTrees = new Map<string, Slot>();
  readonly #treeLengths = new Map<number, number>();
  #sortedTreeLengths: number[] = [];
  readonly #lastTouched = new Map<string, number>();
  #touches = 0;
  #trackedSince = 0;
  #trackers = 0;

  /** A monotonic touch counter. */
  get touches(): number {
    return this.#touches;
  }

  /**
   * Enables tracking for `touchedSince` until the returned function is called. Tracking dominates the cost of
   * a touch.
   */
  trackTouches(): () => void {
    if (this.#trackers++ === 0) this.#forgetTouches();
    return () => {
      this.#trackers--;
    };
  }

  /**
   * Whether any topic was touched after the counter had this value. Conservatively true if that was not
   * tracked.
   */
  touchedSince(touches: number, topics: readonly Topic[]): boolean {
    if (touches === this.#touches) return false;
    if (this.#trackers === 0 || touches < this.#trackedSince) return true;
    return topics.some((topic) => {
      if (!topic.startsWith(KV_TREE_PREFIX)) return (this.#lastTouched.get(topic) ?? 0) > touches;
      const start = KV_KEY_PREFIX + topic.slice(KV_TREE_PREFIX.length);
      for (const [name, last] of this.#lastTouched) if (last > touches && name.startsWith(start)) return true;
      return false;
    });
  }

  /**
   * Calls `watcher` synchronously whenever a topic is touched, so it may see a partly applied change. It may
   * cancel the watch but must not start one.
   *
   * @returns a function that cancels the watch
   */
  watch(topics: readonly Topic[], watcher: Watcher): () => void {
    const slots = topics.map((topic) => this.#slotOf(topic));
    for (const slot of slots) slot.watchers.add(watcher);
    return () => {
      for (const slot of slots) {
        slot.watchers.delete(watcher);
        if (slot.watchers.size === 0) this.#remove(slot);
      }
    };
  }

  /** Notifies the watchers of a topic. For KV keys, use `touchKey`. */
  touch(topic: Topic): void {
    this.#note('', topic);
    notify(this.#slots.get(topic), 'changed');
  }

  /** A key has changed; `key` is its byteText. */
  touchKey(key: string): void {
    this.#note(KV_KEY_PREFIX, key);
    if (this.#kvKeys.size > 0) notify(this.#kvKeys.get(key), 'changed');
    this.#notifyTrees(key, 'changed');
  }

  /** Reports the removal of a key's tombstone. */
  forgetKey(key: string): void {
    this.#note(KV_KEY_PREFIX, key);
    this.#notifyTrees(key, 'forgotten');
  }

  /**
   * Like `touchKey` or `forgetKey` for every key in the range.
   *
   * @param count the number of keys in the range
   */
  touchRange(range: KeyRange, keys: MapSnapshot<unknown>, count: number, kind: ChangeKind): void {
    if (count < MANY_KEYS) {
      keys.scan(range, (_, key) => {
        if (kind === 'forgotten') this.forgetKey(key);
        else this.touchKey(key);
      });
      return;
    }
    this.#forgetTouches();
    if (kind !== 'forgotten')
      for (const [key, slot] of this.#kvKeys)
        if (hasAny(keys, range, { from: key, to: `${key}\0` })) notify(slot, kind);
    for (const [prefix, slot] of this.#kvTrees) if (hasAny(keys, range, keysFrom(prefix))) notify(slot, kind);
  }

  /** Notifies all watchers. */
  touchAll(kind: 'changed' | 'replaced'): void {
    this.#forgetTouches();
    for (const slots of [this.#slots, this.#kvKeys, this.#kvTrees]) {
      for (const slot of [...slots.values()]) notify(slot, kind);
    }
  }

  #note(prefix: string, name: string): void {
    this.#touches++;
    if (this.#trackers === 0) return;
    if (this.#lastTouched.size >= MAX_TRACKED) this.#forgetTouches();
    this.#lastTouched.set(prefix + name, this.#touches);
  }

  #forgetTouches(): void {
    this.#lastTouched.clear();
    this.#trackedSince = ++this.#touches;
  }

  #notifyTrees(key: string, kind: ChangeKind): void {
    for (const length of this.#sortedTreeLengths) {
      if (length > key.length) return;
      notify(this.#kvTrees.get(key.slice(0, length)), kind);
    }
  }

  #slotOf(topic: Topic): Slot {
    if (topic.startsWith(KV_TREE_PREFIX)) return this.#treeSlot(topic.slice(KV_TREE_PREFIX.length));
    if (topic.startsWith(KV_KEY_PREFIX)) return slotIn(this.#kvKeys, topic.slice(KV_KEY_PREFIX.length));
    return slotIn(this.#slots, topic);
  }

  #treeSlot(prefix: string): Slot {
    if (!this.#kvTrees.has(prefix)) this.#countTreeLength(prefix.length, 1);
    return slotIn(this.#kvTrees, prefix);
  }

  #remove(slot: Slot): void {
    const { table, name } = slot;
    if (table.get(name) !== slot) return;
    table.delete(name);
    if (table === this.#kvTrees) this.#countTreeLength(name.length, -1);
  }

  #countTreeLength(length: number, change: 1 | -1): void {
    const count = (this.#treeLengths.get(length) ?? 0) + change;
    if (count > 0) this.#treeLengths.set(length, count);
    else this.#treeLengths.delete(length);
    if (count === 0 || (count === 1 && change === 1)) {
      this.#sortedTreeLengths = [...this.#treeLengths.keys()].sort((a, b) => a - b);
    }
  }
}

function notify(slot: Slot | undefined, kind: ChangeKind): void {
  if (slot !== undefined) for (const watcher of slot.watchers) watcher(kind);
}

/** Whether there is a key in both ranges. */
function hasAny(keys: MapSnapshot<unknown>, range: KeyRange, { from, to }: KeyRange): boolean {
  let found = false;
  keys.scan({ from: from > range.from ? from : range.from, to: range.to }, (_, key) => {
    found = to === undefined || key < to;
    return false;
  });
  return found;
}

function slotIn(table: Map<string, Slot>, name: string): Slot {
  const existing = table.get(name);
  if (existing !== undefined) return existing;
  const slot: Slot = { watchers: new Set(), table, name };
  table.set(name, slot);
  return slot;
}
