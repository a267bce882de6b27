/**
 * Matches a pattern that lists names, such as `^(a|b)\.example\.com$`, with a trie. The library needs more than its
 * deadline to compile 16 KiB of them.
 */

/** A literal character, `.` or an anchor. */
const ATOM = String.raw`(?:[^\\|()[\]{}*+?]|\\[!-/:-@[-\x60{-~])`;
const NAMES = String.raw`(?:${ATOM}|\|)*`;
const LIST = new RegExp(
  String.raw`^(\(\?i\))?(?:(${ATOM}*)\((?:\?:)?(${NAMES})\)(${ATOM}*)|(${NAMES}))$`,
  'u',
);

/** Edges other than code points. `SUFFIX` leads from the end of a name to what follows the group. */
const [ANY, START, END, SUFFIX] = [-1, -2, -3, -4];
const OPERATORS: Readonly<Record<string, number>> = { '.': ANY, '^': START, $: END };
const NEWLINE = 10;

type Trie = Map<number, Trie>;

/** @returns undefined for any other pattern */
export function compileNameList(source: string): ((text: string) => boolean) | undefined {
  const [isList, ignoresCase, prefix = '', grouped, suffix = '', names = grouped ?? ''] =
    LIST.exec(source) ?? [];
  if (!isList || !source.isWellFormed() || (ignoresCase && /\P{ASCII}/u.test(source))) return undefined;
  const folded = (text: string): string => (ignoresCase ? foldedToAscii(text) : text);
  const [root, rest]: [Trie, Trie] = [new Map(), new Map()];
  const [group = root] = insert(root, folded(prefix));
  for (const end of insert(group, folded(names))) end.set(SUFFIX, rest);
  const [goal] = insert(rest, folded(suffix));
  return (text) => reaches(root, goal, folded(text));
}

/** Besides the capitals, the Kelvin sign and the long s fold to ASCII letters. */
function foldedToAscii(text: string): string {
  return text.replace(/[A-Z\u212a\u017f]/g, (char) => (char === '\u017f' ? 's' : char.toLowerCase()));
}

/** @returns the node at which each alternative ends */
function insert(root: Trie, alternatives: string): Trie[] {
  const ends: Trie[] = [];
  let [node, isEscaped] = [root, false];
  for (const char of alternatives) {
    if (char === '\\' && !isEscaped) isEscaped = true;
    else if (char === '|' && !isEscaped) {
      ends.push(node);
      node = root;
    } else {
      const edge = (isEscaped ? undefined : OPERATORS[char]) ?? char.codePointAt(0) ?? 0;
      const next: Trie = node.get(edge) ?? new Map();
      node.set(edge, next);
      node = next;
      isEscaped = false;
    }
  }
  return [...ends, node];
}

/** Advances all partial matches together, so each character visits a node at most once. */
function reaches(root: Trie, goal: Trie | undefined, text: string): boolean {
  let nodes = new Set<Trie>();
  for (let at = 0; ;) {
    const point = text.codePointAt(at);
    const following = new Set<Trie>();
    const follow = (node: Trie, edge: number, into: Set<Trie>): void => {
      const next = node.get(edge);
      if (next) into.add(next);
    };
    // The iteration includes the nodes that it adds.
    for (const node of nodes.add(root)) {
      if (node === goal) return true;
      follow(node, SUFFIX, nodes);
      if (at === 0) follow(node, START, nodes);
      if (point === undefined) follow(node, END, nodes);
      else follow(node, point, following);
      if (point !== NEWLINE) follow(node, ANY, following);
    }
    if (point === undefined) return false;
    nodes = following;
    at += point > 0xffff ? 2 : 1;
  }
}
