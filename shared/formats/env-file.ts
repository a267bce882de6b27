/** Parses files of NAME=VALUE lines. `util.parseEnv` would skip a malformed line, and cut `a#b` short, without an error. */

export interface Assignment {
  /** Counted from 1. */
  readonly line: number;
  readonly name: string;
  /** '' if the value is not quoted. */
  readonly quote: string;
  /** The value without its quotes. Escapes are as written, because programs disagree about them. */
  readonly source: string;
}

/** A backslash escapes a double quote, unless that quote ends the line's value, as in `"C:\"`. */
const QUOTED = /"[^"]*"(?=[ \t]*(?:\n|$)|[ \t]+#)|"[^"\\]*(?:\\[\s\S][^"\\]*)*"|'[^']*'|`[^`]*`/;
const TOKEN = String.raw`\s+|#[^\n]*|(?:export[ \t]+)?([\p{L}\p{N}_.-]+)[ \t]*=(?:[ \t]*(${QUOTED.source}))?([^\n]*)`;

/**
 * @param text with LF line endings
 * @param errorAt creates the error for a malformed line. Any line may hold a secret, so `problem` quotes none
 */
export function* envAssignments(
  text: string,
  errorAt: (line: number, problem: string) => Error,
): Generator<Assignment> {
  const token = new RegExp(TOKEN, 'uy');
  for (let line = 1; token.lastIndex < text.length;) {
    const match = token.exec(text);
    if (match === null) throw errorAt(line, 'expected NAME=value; quote a value that has several lines');
    const [whole, name, quoted, rest = ''] = match;
    const plain = rest.replace(/\s#.*/s, '').trim();
    if (quoted ? /^[^#]/.test(plain) : /^["'`]/.test(plain)) throw errorAt(line, UNBALANCED_QUOTES);
    if (name !== undefined)
      yield { line, name, quote: quoted?.[0] ?? '', source: quoted?.slice(1, -1) ?? plain };
    for (let at = whole.indexOf('\n'); at !== -1; at = whole.indexOf('\n', at + 1)) line++;
  }
}

export const UNBALANCED_QUOTES = 'unbalanced quotes; enclose the value in quotes that it does not contain';

/**
 * Reads `gateway.env`, whose escapes are those of a shell. The last assignment of a name counts.
 *
 * @throws Error naming the file and line
 */
export function envVariables(text: string, fileName: string): Record<string, string> {
  const assignments = envAssignments(text, (line, problem) => new Error(`${fileName}:${line}:1: ${problem}`));
  return Object.fromEntries(
    assignments.map(({ name, quote, source }) => [
      name,
      quote === '"' ? source.replace(/\\(["\\$`])/g, '$1') : source,
    ]),
  );
}
