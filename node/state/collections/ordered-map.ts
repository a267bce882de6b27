/** An ordered map with constant-time snapshots, implemented as a copy-on-write B+tree. */

import type { Steps } from '../../lib/steps.ts';
import {
  childIndex,
  Inner,
  insertAt,
  Leaf,
  lowerBound,
  MAX_WIDTH,
  putAt,
  rebalance,
  type Split,
  scanNode,
  splitInner,
  splitLeaf,
  type TreeNode,
  type Visit,
  walk,
  without,
} from './tree-nodes.ts';

/** The half-open range [from, to). An undefined `to` is unbounded. */
export interface KeyRange {
  readonly from: string;
  readonly to: string | undefined;
}

export const ALL: KeyRange = { from: '', to: undefined };

/** A read-only, point-in-time view. */
export type MapSnapshot<V> = Omit<OrderedMap<V>, 'set' | 'delete' | 'deleteRange' | 'clear'>;

interface UndoEntry {
  readonly map: OrderedMap<unknown>;
  readonly key: string;
  /** Undefined if the key was absent. */
  readonly previous: unknown;
}

/**
 * The current transaction's undo log, shared by all maps since transactions are synchronous. A function entry
 * restores a whole map.
 */
let undoLog: (UndoEntry | (() => void))[] | undefined;
/** Incremented when a transaction, nested or not, starts or ends. */
let changes = 0;

/**
 * Runs a transaction over any maps and rolls them back if it throws. It uses an undo log, because snapshots
 * would make each transaction copy a path in every tree it touches.
 */
export function transact<T>(change: () => T): T {
  const outer = undoLog;
  const own: (UndoEntry | (() => void))[] = [];
  undoLog = own;
  changes++;
  try {
    const made = change();
    if (outer !== undefined) for (const each of own) outer.push(each);
    return made;
  } catch (thrown) {
    undoLog = undefined;
    for (const each of own.reverse())
      if (typeof each === 'function') each();
      else if (each.previous === undefined) each.map.delete(each.key);
      else each.map.set(each.key, each.previous);
    throw thrown;
  } finally {
    undoLog = outer;
    changes++;
  }
}

/**
 * Keys are ordered by UTF-16 code units. For the order of UTF-8 bytes, and for less memory, use keys that
 * `byte-text` made.
 *
 * Invariant: nodes whose version is not `#version` are shared with a snapshot and are never changed.
 */
export class OrderedMap<V> {
  #version = 0;
  #root: TreeNode<V>;
  #size: number;
  #bytes = 0;
  readonly #sizeOf: ((value: never, key: string) => number) | undefined;
  /** The last key added to the undo log, and its transaction. */
  #notedKey = '';
  #notedIn = 0;
  /** Where the last key that was accessed is, or belongs. Most commands read a key and then write it. */
  #lastKey = '';
  #lastLeaf: Leaf<V> | undefined;
  #lastAt = 0;

  /** @param sizeOf estimates an entry's memory for `bytes`; without it the map counts nothing */
  constructor(sizeOf?: (value: V, key: string) => number) {
    this.#sizeOf = sizeOf;
    this.#root = new Leaf<V>(0, [], []);
    this.#size = 0;
  }

  get size(): number {
    return this.#size;
  }

  /** Estimated memory of all entries. */
  get bytes(): number {
    return this.#bytes;
  }

  get(key: string): V | undefined {
    const { keys, values } = this.#seek(key);
    return this.#lastAt < keys.length && keys[this.#lastAt] === key ? values[this.#lastAt] : undefined;
  }

  /** @returns the previous value */
  set(key: string, value: V): V | undefined {
    const previous = this.#put(key, value);
    this.#bytes += this.#entryBytes(value, key) - this.#entryBytes(previous, key);
    this.#logUndo(key, previous);
    return previous;
  }

  /** @returns the removed value, or undefined if the key was absent */
  delete(key: string): V | undefined {
    const value = this.get(key);
    if (value === undefined) return undefined;
    this.#root = this.#editable(this.#root);
    this.#remove(this.#root, key);
    this.#lastLeaf = undefined;
    this.#collapseRoot();
    this.#size--;
    this.#bytes -= this.#entryBytes(value, key);
    this.#logUndo(key, value);
    return value;
  }

  /**
   * Deletes whole subtrees at once, so large ranges are cheap.
   *
   * @returns the number of deleted keys
   */
  deleteRange(range: KeyRange): number {
    const [root, size, bytes] = [this.#root, this.#size, this.#bytes];
    // Freeze all nodes, so that a rollback can restore the old root.
    this.#version++;
    const left = without(root, range.from, range.to, this.#version);
    if (left.removed === 0) return 0;
    // Measures whichever part is smaller, the deleted one or the rest.
    if (left.removed < size / 2) this.#bytes -= this.#rangeBytes(range);
    else {
      const after = range.to === undefined ? 0 : this.#rangeBytes({ from: range.to, to: undefined });
      this.#bytes = this.#rangeBytes({ from: '', to: range.from }) + after;
    }
    this.#root = left.node ?? new Leaf<V>(this.#version, [], []);
    this.#collapseRoot();
    this.#size -= left.removed;
    this.#lastLeaf = undefined;
    undoLog?.push(() => {
      this.#lastLeaf = undefined;
      this.#root = root;
      this.#size = size;
      this.#bytes = bytes;
    });
    return left.removed;
  }

  clear(): void {
    this.deleteRange(ALL);
  }

  /** Visits keys of the range, ascending. */
  scan({ from, to }: KeyRange, visit: Visit<V>): void {
    scanNode(this.#root, from, (key) => to === undefined || key < to, visit);
  }

  /** Visits keys that start with the prefix, ascending. */
  scanPrefix(prefix: string, visit: Visit<V>): void {
    scanNode(this.#root, prefix, (key) => key.startsWith(prefix), visit);
  }

  /** Whether the range has more than `limit` keys. */
  hasMoreThan(limit: number, range: KeyRange): boolean {
    let count = 0;
    this.scan(range, () => ++count <= limit);
    return count > limit;
  }

  /** The values in the range, in key order. */
  values(range: KeyRange = ALL): V[] {
    const found: V[] = [];
    this.scan(range, (value) => found.push(value));
    return found;
  }

  /** Like `scan`, but yields every few dozen keys. The map must not change meanwhile, so use a snapshot. */
  *scanInSteps({ from, to }: KeyRange, visit: Visit<V>): Steps<void> {
    const ahead: TreeNode<V>[] = [this.#root];
    for (let node = ahead.pop(); node !== undefined; node = ahead.pop()) {
      if (node instanceof Inner) {
        const first = childIndex(node.keys, from);
        for (let at = node.children.length - 1; at >= first; at--)
          ahead.push(node.children[at] as TreeNode<V>);
        continue;
      }
      const { keys, values } = node;
      const end = to === undefined || (keys.at(-1) ?? '') < to ? keys.length : lowerBound(keys, to);
      for (let at = (keys[0] ?? '') >= from ? 0 : lowerBound(keys, from); at < end; at++)
        if (visit(values[at] as V, keys[at] as string) === false) return;
      if (end < keys.length) return;
      yield;
    }
  }

  /** Like `values`, but yields every few dozen keys. */
  *valuesInSteps(range: KeyRange): Steps<V[]> {
    const found: V[] = [];
    yield* this.scanInSteps(range, (value) => found.push(value));
    return found;
  }

  /** All entries, ascending. The map must not change meanwhile: iterate a snapshot. */
  entries(): Generator<readonly [string, V]> {
    return walk(this.#root);
  }

  /** The map as it is now; takes constant time and is not affected by later changes. */
  snapshot(): MapSnapshot<V> {
    return this.fork();
  }

  /** A writable copy, made in constant time. @param sizeOf measures later changes differently */
  fork(sizeOf = this.#sizeOf as ((value: V, key: string) => number) | undefined): OrderedMap<V> {
    const copy = new OrderedMap<V>(sizeOf);
    copy.#bytes = this.#bytes;
    copy.#root = this.#root;
    copy.#size = this.#size;
    copy.#version = ++this.#version;
    return copy;
  }

  #entryBytes(value: V | undefined, key: string): number {
    return value === undefined || this.#sizeOf === undefined ? 0 : this.#sizeOf(value as never, key);
  }

  #rangeBytes(range: KeyRange): number {
    let bytes = 0;
    if (this.#sizeOf !== undefined)
      this.scan(range, (value, key) => {
        bytes += this.#entryBytes(value, key);
      });
    return bytes;
  }

  /** Collapses root nodes that have a single child. */
  #collapseRoot(): void {
    while (this.#root instanceof Inner && this.#root.children.length === 1) {
      this.#root = this.#root.children[0] as TreeNode<V>;
    }
  }

  /** Adds to the undo log. Consecutive writes to one key need only the first previous value. */
  #logUndo(key: string, previous: V | undefined): void {
    if (undoLog === undefined || (this.#notedIn === changes && this.#notedKey === key)) return;
    undoLog.push({ map: this, key, previous });
    this.#notedIn = changes;
    this.#notedKey = key;
  }

  #editable<N extends TreeNode<V>>(node: N): N;
  #editable(node: TreeNode<V>): TreeNode<V> {
    if (node.version === this.#version) return node;
    return node instanceof Inner
      ? new Inner<V>(this.#version, node.keys.slice(), node.children.slice())
      : new Leaf<V>(this.#version, node.keys.slice(), node.values.slice());
  }

  /** Moves the position to the key. @returns its leaf */
  #seek(key: string): Leaf<V> {
    if (this.#lastLeaf !== undefined && this.#lastKey === key) return this.#lastLeaf;
    let node = this.#root;
    while (node instanceof Inner) node = node.children[childIndex(node.keys, key)] as TreeNode<V>;
    this.#lastKey = key;
    this.#lastLeaf = node;
    this.#lastAt = lowerBound(node.keys, key);
    return node;
  }

  #put(key: string, value: V): V | undefined {
    const leaf = this.#seek(key);
    const at = this.#lastAt;
    const isNew = at === leaf.keys.length || leaf.keys[at] !== key;
    const previous = isNew ? undefined : leaf.values[at];
    if (isNew) this.#size++;
    if (leaf.version === this.#version && !(isNew && leaf.keys.length === MAX_WIDTH)) {
      putAt(leaf, at, key, value, isNew);
      return previous;
    }
    this.#lastLeaf = undefined;
    this.#root = this.#editable(this.#root);
    const split = this.#insert(this.#root, key, value, isNew);
    if (split !== undefined) this.#root = new Inner<V>(this.#version, [split.key], [this.#root, split.right]);
    return previous;
  }

  /** Copies the shared nodes on the path and splits the full ones. `node` is editable. */
  #insert(node: TreeNode<V>, key: string, value: V, isNew: boolean): Split<V> | undefined {
    if (node instanceof Leaf) {
      putAt(node, this.#lastAt, key, value, isNew);
      return splitLeaf(node, this.#lastAt);
    }
    const at = childIndex(node.keys, key);
    const child = this.#editable(node.children[at] as TreeNode<V>);
    node.children[at] = child;
    const split = this.#insert(child, key, value, isNew);
    if (split === undefined) return undefined;
    insertAt(node.keys, at, split.key);
    insertAt(node.children, at + 1, split.right);
    return splitInner(node);
  }

  /** `node` is editable and holds the key. */
  #remove(node: TreeNode<V>, key: string): void {
    if (node instanceof Leaf) {
      const at = lowerBound(node.keys, key);
      node.keys.splice(at, 1);
      node.values.splice(at, 1);
      return;
    }
    const at = childIndex(node.keys, key);
    const child = this.#editable(node.children[at] as TreeNode<V>);
    node.children[at] = child;
    this.#remove(child, key);
    rebalance(node, at);
  }
}
