/** Scans YAML line by line, for what must happen before it is parsed. */

import { LimitError, MAX_ENTRIES, TOO_MANY } from '../input.ts';
import { MAX_VALUES, TOO_MANY_VALUES } from './node.ts';

interface Line {
  readonly offset: number;
  readonly indent: number;
  /** Without indentation and comment, and with every quoted scalar shortened to `q`. */
  readonly content: string;
  /** If the line continues a `[…]` or `{…}`, the column at which that collection's line ends; otherwise 0. */
  readonly flowIndent: number;
}

/** A `"…"` or `'…'` scalar where a token can start, unlike the quote in `it's`, or a comment. */
const QUOTED_OR_COMMENT = /(?<=^|[\s[{,:])(?:"[^"\\]*(?:\\.[^"\\]*)*"|'[^']*(?:''[^']*)*')|(?<=^|\s)#.*/g;
/** A `[` or `{` that starts a value: first in the line, after `- ` or after `: `, and after any `&anchor` or `!tag`. */
const FLOW_START = /(?:^(?:- +)*|: +)(?:[&!]\S* +)?[[{]/;
/** A line that ends in `|` or `>`, with any indentation and chomping indicators, such as `|2-`. */
const BLOCK_SCALAR_START = /(?:^|\s)[|>][\d+-]{0,2}$/;
/** `NAME: VALUE`, unless the name is a field of a key's long form or the value starts with an anchor. */
const KEY_WITH_VALUE = /^(?!(- +)?(value|base64|flags):).*?: +[^\s&]/;
/** The top-level names whose items are entries. A file that is only a list has the name ''. */
const ENTRY_SECTION = /^(services?)?$/;
/** The `targets` of a `file_sd` group, which may be the first field of its item. */
const TARGETS = /^(- +)?targets:/;
/** The indentation and the rest of a line that is not blank. */
const LINE = /^( *)([^ \n].*)/gm;
/** The dashes before the name in `- - name: value`, which count as its indentation. */
const DASHES_BEFORE_NAME = /^(?:- +)*(?=.*:)/;

/**
 * Refuses oversized input early, because the parser holds all its events at once, at 100 bytes each. The counts
 * are lower bounds; the exact ones follow when the tree is built.
 *
 * @throws LimitError
 */
export function requireWithinLimits(text: string): void {
  let [entries, values] = [0, 0];
  let section = '';
  let itemIndent = -1;
  let targets = 0;
  let isInTargets = false;
  for (const { indent, content, flowIndent } of linesOf(text)) {
    const isItem = /^-( |$)/.test(content);
    if (indent === 0 && flowIndent === 0 && !isItem)
      [section, itemIndent] = [/^\w*/.exec(content)?.[0] ?? '', -1];
    if (isItem && itemIndent < 0) itemIndent = indent;
    const isKey = section === 'keys' && indent > 0 && KEY_WITH_VALUE.test(content);
    if (isKey || (isItem && indent === itemIndent && ENTRY_SECTION.test(section))) entries++;
    const commas = countOf(content, ',', flowIndent > 0 || FLOW_START.test(content));
    values += 1 + commas;
    const isNestedItem = isItem && indent > itemIndent;
    if (flowIndent === 0 && !isNestedItem) isInTargets = TARGETS.test(content) && section === '';
    if (isInTargets) targets += isNestedItem ? 1 : commas;
    if (Math.max(entries, targets) > MAX_ENTRIES) throw new LimitError(TOO_MANY);
    if (values > MAX_VALUES) throw new LimitError(TOO_MANY_VALUES);
  }
}

/**
 * Indents the continuation lines of `[…]` and `{…}` as YAML 1.2 demands. Prometheus accepts any indentation there,
 * and many `file_sd` files rely on that. Line numbers do not change.
 */
export function withIndentedFlow(text: string): string {
  const parts: string[] = [];
  let copied = 0;
  for (const { offset, indent, flowIndent } of linesOf(text)) {
    if (indent >= flowIndent) continue;
    parts.push(text.slice(copied, offset), ' '.repeat(flowIndent - indent));
    copied = offset;
  }
  return parts.join('') + text.slice(copied);
}

/** Skips blank lines, comments and the content of block scalars. */
function* linesOf(text: string): Generator<Line> {
  let [depth, flowIndent, scalarIndent] = [0, 0, Number.POSITIVE_INFINITY];
  for (const { 1: blanks = '', 2: rest = '', index: offset } of text.matchAll(LINE)) {
    const indent = blanks.length;
    if (indent > scalarIndent) continue;
    const content = rest.replace(QUOTED_OR_COMMENT, (found) => (found.startsWith('#') ? '' : 'q')).trim();
    if (content === '') continue;
    yield { offset, indent, content, flowIndent: depth > 0 ? flowIndent : 0 };
    const nameIndent = indent + (DASHES_BEFORE_NAME.exec(content.slice(0, 200))?.[0].length ?? 0);
    scalarIndent = depth === 0 && BLOCK_SCALAR_START.test(content) ? nameIndent : Number.POSITIVE_INFINITY;
    if (depth === 0) flowIndent = Math.min(nameIndent + 2, 100);
    const isFlow = depth > 0 || FLOW_START.test(content);
    depth = Math.max(0, depth + countOf(content, '[{', isFlow) - countOf(content, ']}', isFlow));
  }
}

function countOf(content: string, characters: string, isFlow: boolean): number {
  let count = 0;
  for (let at = 0; isFlow && at < content.length; at++) if (characters.includes(content.charAt(at))) count++;
  return count;
}
