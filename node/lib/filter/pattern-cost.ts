/** Estimates the cost of compiling a regular expression, which the library learns only by compiling it. */

/** Quoted text, a class, an escape, a counted repetition, or any character. An unclosed token runs to the end. */
const TOKEN =
  /\\Q.*?(?:\\E|$)|\[\^?\]?(?:\[:\^?[a-z]+:\]|\\.?|[^\]\\])*\]?|\\[xpP]\{\^?\w*\}|\\[pP]\w|\\.|\{(\d+)(?:,(\d*))?\}|./gsu;
const CLASS_MEMBER = /\\x\{([0-9a-fA-F]{1,8})\}|\\.|./gsu;
const CASE_INSENSITIVE = /\(\?[a-zA-Z]*i/;
/** Higher counts are syntax errors, and so are nested counts whose product is higher. */
const MAX_REPEATS = 1000;
/** A case-insensitive range is folded one code point at a time, up to the last one that has a case. */
const FOLDED_PER_INSTRUCTION = 50;
const LAST_FOLDED = 0x1e943;
/** The parser visits a group's contents again for each group around it. */
const ENCLOSED_PER_INSTRUCTION = 50;
/** A class such as `\pL` has hundreds of ranges. */
const UNICODE_CLASS = /\\[pP]/g;
const UNICODE_CLASS_COST = 30;
const UNICODE_CLASS_RANGES = 700;
/** Each repetition of a class visits its ranges, to find the characters that the program tells apart. */
const RANGES_PER_INSTRUCTION = 100;

/** @returns about the number of instructions, or of steps that take as long as compiling one */
export function patternCost(source: string): number {
  const isFolded = CASE_INSENSITIVE.test(source);
  const outer: number[] = [];
  let size = 0;
  let lastSize = 0;
  let folded = 0;
  let enclosed = 0;
  for (const [token, min, max] of source.matchAll(TOKEN)) {
    if (min !== undefined) {
      const count = Math.max(1, Number(max || min));
      const repeated = lastSize * (count > MAX_REPEATS ? 1 : count);
      size += repeated - lastSize;
      lastSize = repeated;
    } else if (token === '(') {
      outer.push(size);
      size = 0;
      lastSize = 0;
    } else if (token === ')') {
      enclosed += Math.min(size, source.length);
      lastSize = size;
      size += outer.pop() ?? 0;
    } else {
      if (isFolded && token.startsWith('[')) folded += rangeWidth(token);
      lastSize = 1 + Math.floor(rangeCount(token) / RANGES_PER_INSTRUCTION);
      size += token.startsWith('\\Q') ? token.length : lastSize;
    }
  }
  const instructions = outer.reduce((sum, each) => sum + each, size);
  const classes = (source.match(UNICODE_CLASS)?.length ?? 0) * UNICODE_CLASS_COST;
  const maxInstructions = MAX_REPEATS * (source.length + classes);
  return (
    Math.min(instructions, maxInstructions) +
    classes +
    Math.floor(folded / FOLDED_PER_INSTRUCTION) +
    Math.floor(enclosed / ENCLOSED_PER_INSTRUCTION)
  );
}

/** An upper estimate. */
function rangeCount(token: string): number {
  if (token.length < 3 || token.startsWith('\\Q')) return 0;
  return token.length + (token.match(UNICODE_CLASS)?.length ?? 0) * UNICODE_CLASS_RANGES;
}

/** The code points that a class's ranges span. */
function rangeWidth(characterClass: string): number {
  const points = [...characterClass.matchAll(CLASS_MEMBER)].map(([member, hex]) => {
    if (hex !== undefined) return Math.min(Number.parseInt(hex, 16), LAST_FOLDED);
    return member === '-' ? undefined : Math.min(member.replace('\\', '').codePointAt(0) ?? 0, LAST_FOLDED);
  });
  return points.reduce<number>(
    (sum, point, at) =>
      point === undefined ? sum + Math.max(0, (points[at + 1] ?? 0) - (points[at - 1] ?? 0)) : sum,
    0,
  );
}
