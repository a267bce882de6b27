/** Node types and operations of the B+tree behind `OrderedMap`. */

/** Maximum entries or children per node. Wider nodes mean fewer objects but costlier copies. */
export const MAX_WIDTH = 64;
/** Below this a node is merged with, or filled from, its neighbour. */
const MIN_WIDTH = 16;

export class Leaf<V> {
  /** The version of the map that created this node; only that version may change it in place. */
  readonly version: number;
  readonly keys: string[];
  readonly values: V[];

  constructor(version: number, keys: string[], values: V[]) {
    this.version = version;
    this.keys = keys;
    this.values = values;
  }
}

/** Invariant: keys in `children[i]` < `keys[i]` ≤ keys in `children[i + 1]`. */
export class Inner<V> {
  readonly version: number;
  readonly keys: string[];
  readonly children: TreeNode<V>[];

  constructor(version: number, keys: string[], children: TreeNode<V>[]) {
    this.version = version;
    this.keys = keys;
    this.children = children;
  }
}

export type TreeNode<V> = Leaf<V> | Inner<V>;

export interface Split<V> {
  readonly key: string;
  readonly right: TreeNode<V>;
}

/** Ends the scan by returning false. */
export type Visit<V> = (value: V, key: string) => unknown;

/** Splits an overfull leaf: in the middle, or, when keys arrive ascending, so that the left one stays full. */
export function splitLeaf<V>(node: Leaf<V>, insertedAt: number): Split<V> | undefined {
  const width = node.keys.length;
  if (width <= MAX_WIDTH) return undefined;
  const cut = insertedAt === width - 1 ? width - 1 : width >> 1;
  const right = new Leaf<V>(node.version, node.keys.slice(cut), node.values.slice(cut));
  node.keys.length = cut;
  node.values.length = cut;
  return { key: right.keys[0] as string, right };
}

export function splitInner<V>(node: Inner<V>): Split<V> | undefined {
  const width = node.children.length;
  if (width <= MAX_WIDTH) return undefined;
  const cut = width >> 1;
  const key = node.keys[cut - 1] as string;
  const right = new Inner<V>(node.version, node.keys.slice(cut), node.children.slice(cut));
  node.keys.length = cut - 1;
  node.children.length = cut;
  return { key, right };
}

/**
 * If child `at` of an editable node is underfull, merges it with a sibling or redistributes their entries.
 */
export function rebalance<V>(node: Inner<V>, at: number): void {
  const child = node.children[at];
  if (child === undefined || widthOf(child) >= MIN_WIDTH || node.children.length === 1) return;
  const first = at === 0 ? 0 : at - 1;
  const left = node.children[first] as TreeNode<V>;
  const right = node.children[first + 1] as TreeNode<V>;
  const joined = join(left, node.keys[first] as string, right, node.version);
  if (widthOf(joined) <= MAX_WIDTH) {
    node.children.splice(first, 2, joined);
    node.keys.splice(first, 1);
    return;
  }
  const { lower, key, upper } = halve(joined, node.version);
  node.children[first] = lower;
  node.children[first + 1] = upper;
  node.keys[first] = key;
}

/** Returns a copy without the keys in [from, to), and their count. `node` is undefined if no keys remain. */
export function without<V>(
  node: TreeNode<V>,
  from: string,
  to: string | undefined,
  version: number,
): { node: TreeNode<V> | undefined; removed: number } {
  if (node instanceof Leaf) {
    const start = lowerBound(node.keys, from);
    const removed = (to === undefined ? node.keys.length : lowerBound(node.keys, to)) - start;
    if (removed <= 0) return { node, removed: 0 };
    if (removed === node.keys.length) return { node: undefined, removed };
    const keys = node.keys.toSpliced(start, removed);
    return { node: new Leaf<V>(version, keys, node.values.toSpliced(start, removed)), removed };
  }
  const first = childIndex(node.keys, from);
  const last = to === undefined ? node.children.length - 1 : childIndex(node.keys, to);
  const left = new Inner<V>(version, [], []);
  let removed = 0;
  for (const [at, child] of node.children.entries()) {
    const isEnd = at === first || at === last;
    const isBetween = at > first && at < last;
    if (isBetween) removed += sizeOf(child);
    const part = isEnd
      ? without(child, from, to, version)
      : { node: isBetween ? undefined : child, removed: 0 };
    removed += part.removed;
    if (part.node === undefined) continue;
    if (left.children.length > 0) left.keys.push(node.keys[at - 1] as string);
    left.children.push(part.node);
  }
  for (const at of [first + 1, first]) rebalance(left, at);
  return { node: left.children.length === 0 ? undefined : left, removed };
}

function sizeOf<V>(node: TreeNode<V>): number {
  return node instanceof Inner
    ? node.children.reduce((size, child) => size + sizeOf(child), 0)
    : node.keys.length;
}

function widthOf<V>(node: TreeNode<V>): number {
  return node instanceof Inner ? node.children.length : node.keys.length;
}

function join<V>(left: TreeNode<V>, separator: string, right: TreeNode<V>, version: number): TreeNode<V> {
  if (left instanceof Inner && right instanceof Inner) {
    const keys = [...left.keys, separator, ...right.keys];
    return new Inner<V>(version, keys, [...left.children, ...right.children]);
  }
  if (left instanceof Leaf && right instanceof Leaf) {
    return new Leaf<V>(version, [...left.keys, ...right.keys], [...left.values, ...right.values]);
  }
  throw new Error('ordered map: neighbours of different height');
}

function halve<V>(
  node: TreeNode<V>,
  version: number,
): { lower: TreeNode<V>; key: string; upper: TreeNode<V> } {
  const cut = widthOf(node) >> 1;
  if (node instanceof Leaf) {
    return {
      lower: new Leaf<V>(version, node.keys.slice(0, cut), node.values.slice(0, cut)),
      key: node.keys[cut] as string,
      upper: new Leaf<V>(version, node.keys.slice(cut), node.values.slice(cut)),
    };
  }
  return {
    lower: new Inner<V>(version, node.keys.slice(0, cut - 1), node.children.slice(0, cut)),
    key: node.keys[cut - 1] as string,
    upper: new Inner<V>(version, node.keys.slice(cut), node.children.slice(cut)),
  };
}

/** The first position whose key is not smaller. */
export function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((keys[middle] as string) < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Which child holds the key: the one after the last separator that is not greater. */
export function childIndex(separators: readonly string[], key: string): number {
  let low = 0;
  let high = separators.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if ((separators[middle] as string) <= key) low = middle + 1;
    else high = middle;
  }
  return low;
}

export function putAt<V>({ keys, values }: Leaf<V>, at: number, key: string, value: V, isNew: boolean): void {
  if (!isNew) values[at] = value;
  else {
    insertAt(keys, at, key);
    insertAt(values, at, value);
  }
}

/** Faster than splice, which allocates the array of what it removed. */
export function insertAt<T>(items: T[], at: number, item: T): void {
  items.push(item);
  for (let i = items.length - 1; i > at; i--) items[i] = items[i - 1] as T;
  items[at] = item;
}

/** @returns false when the scan is over */
export function scanNode<V>(
  node: TreeNode<V>,
  from: string,
  isWithin: (key: string) => boolean,
  visit: Visit<V>,
): boolean {
  if (node instanceof Inner) {
    for (let at = childIndex(node.keys, from); at < node.children.length; at++) {
      if (!scanNode(node.children[at] as TreeNode<V>, from, isWithin, visit)) return false;
    }
    return true;
  }
  for (let at = lowerBound(node.keys, from); at < node.keys.length; at++) {
    const key = node.keys[at] as string;
    if (!isWithin(key) || visit(node.values[at] as V, key) === false) return false;
  }
  return true;
}

/** Iterative, because recursion would pass each entry through one generator per level. */
export function* walk<V>(root: TreeNode<V>): Generator<readonly [string, V]> {
  const ahead: TreeNode<V>[] = [root];
  for (let node = ahead.pop(); node !== undefined; node = ahead.pop()) {
    if (node instanceof Inner) {
      for (let at = node.children.length - 1; at >= 0; at--) ahead.push(node.children[at] as TreeNode<V>);
      continue;
    }
    for (let at = 0; at < node.keys.length; at++) yield [node.keys[at] as string, node.values[at] as V];
  }
}
