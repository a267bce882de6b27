/** A format-agnostic syntax highlighter for JSON, YAML, TOML, HCL and properties files. */

export interface Part {
  readonly kind: 'key' | 'word' | 'comment' | undefined;
  readonly text: string;
}

/** Quoted strings match as a whole, so that their content is not tokenized. */
const PARTS = new RegExp(
  [
    /(?<comment>(?<!\S)(?:#|\/\/).*)/,
    /(?<key>"(?:[^"\\]|\\.)*"(?=\s*[:=])|(?<=^\s*(?:- +)*)[\w./-]+(?=\s*=|\s*:(?:\s|$)|\s*\{\s*$))/,
    /"(?:[^"\\]|\\.)*"|'[^']*'/,
    /(?<word>(?<![\w./:-])(?:true|false|null|[+-]?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w./:-]))/,
  ]
    .map(({ source }) => source)
    .join('|'),
  'g',
);

/** @param line one line without its terminator */
export function tokenizeLine(line: string): Part[] {
  const parts: Part[] = [];
  let at = 0;
  for (const { index, groups, 0: text } of line.matchAll(PARTS)) {
    const kind = (['key', 'word', 'comment'] as const).find((each) => groups?.[each] !== undefined);
    if (kind === undefined) continue;
    if (index > at) parts.push({ kind: undefined, text: line.slice(at, index) });
    parts.push({ kind, text });
    at = index + text.length;
  }
  if (at < line.length) parts.push({ kind: undefined, text: line.slice(at) });
  return parts;
}
