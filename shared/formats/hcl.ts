/**
 * A parser for the subset of HCL 1 that agent files use: `key = value`, nested and labelled blocks, lists,
 * maps, strings with escapes, heredocs, numbers, booleans, and `#`, `//` and block comments.
 */

import { INDEX_KEY, sparseObject } from '../collections/sparse-object.ts';
import type { Tree, TreeValue } from './tree.ts';

/** An HCL syntax error. */
export class HclError extends Error {
  override readonly name = 'HclError';
  /** The character offset of the error. */
  readonly offset: number;

  constructor(message: string, offset: number) {
    super(message);
    this.offset = offset;
  }
}

/** Deeper nesting is refused rather than overflowing the stack. */
const MAX_DEPTH = 100;

/** Lets a caller be stricter than HCL. A hook may throw to end the parsing. */
export interface HclHooks {
  /** Converts the source text of a number. */
  readonly readNumber: (source: string) => number;
  /** Called for each value, with the number of values before it in its block or list. */
  readonly onValue?: (siblings: number) => void;
  /** Called when a name is used again, except for another block. In HCL the last value wins. */
  readonly onRepeated?: (name: string, firstOffset: number, offset: number) => void;
}

/**
 * Repeated blocks of one name become a list.
 * @throws HclError `At 3:7: expected …`
 */
export function parseHcl(text: string): Tree {
  return new Reader(text, false).body(undefined, 0);
}

/** Like `parseHcl`. `offsetOf` tells where a key of a block, or an index of a list, begins. */
export function parseHclWithOffsets(
  text: string,
  hooks: HclHooks,
): { readonly tree: Tree; readonly offsetOf: (container: TreeValue, key: string) => number } {
  const reader = new Reader(text, false, hooks);
  return { tree: reader.body(undefined, 0), offsetOf: (container, key) => reader.offsetOf(container, key) };
}

/**
 * Returns the character offset of a key in an HCL or JSON file, or undefined if it is absent.
 *
 * @param path in the notation of error messages: `ports.http`, `services[0].port`, `node_meta[zone]`
 */
export function keyOffset(text: string, isJson: boolean, path: string): number | undefined {
  const reader = new Reader(text, isJson, { readNumber: Number });
  const parts = path.split(/[.[\]]+/).filter(Boolean);
  try {
    return reader.find(isJson ? reader.value(0) : reader.body(undefined, 0), parts, 0);
  } catch (error) {
    if (error instanceof HclError) return undefined;
    throw error;
  }
}

export function lineColumn(text: string, offset: number): { readonly line: number; readonly column: number } {
  const before = text.slice(0, offset).split('\n');
  return { line: before.length, column: (before.at(-1)?.length ?? 0) + 1 };
}

/** Invariant: `#at` is the offset of the next unread character; blanks and comments before a token are skipped lazily. */
class Reader {
  readonly #text: string;
  readonly #isJson: boolean;
  readonly #hooks: HclHooks | undefined;
  /** Where each key of a block, or item of a list, begins. Recorded only with hooks. */
  readonly #offsets = new Map<TreeValue, Map<string, number>>();
  #at = 0;

  constructor(text: string, isJson: boolean, hooks?: HclHooks) {
    this.#text = text;
    this.#isJson = isJson;
    this.#hooks = hooks;
  }

  offsetOf(container: TreeValue, key: string): number {
    return this.#offsets.get(container)?.get(key) ?? 0;
  }

  /** Items up to `close`, or to the end of the text when undefined. */
  body(close: '}' | undefined, depth: number): Tree {
    if (depth > MAX_DEPTH) this.#fail('nesting is too deep');
    const items = emptyBlock();
    for (;;) {
      while (this.#peek() === ',') this.#at++;
      const next = this.#peek();
      if (next === close) {
        if (close !== undefined) this.#at++;
        return items;
      }
      if (next === undefined) this.#fail('object expected closing RBRACE got: EOF');
      this.#item(items, depth);
    }
  }

  value(depth: number): TreeValue {
    const next = this.#peek();
    if (next === '"') return this.#string();
    if (next === '{') {
      this.#at++;
      return this.body('}', depth + 1);
    }
    if (next === '[') return this.#list(depth + 1);
    if (this.#text.startsWith('<<', this.#at)) return this.#heredoc();
    const start = this.#at;
    const word = this.#take(/[^\s,\]}#]+/y);
    if (word === 'true' || word === 'false') return word === 'true';
    if (this.#isJson && word === 'null') return null;
    if (/^[+-]?[\d.]/.test(word) && !Number.isNaN(Number(word)))
      return (this.#hooks?.readNumber ?? Number)(word);
    this.#at = start;
    this.#fail(`Unknown token: ${JSON.stringify(word === '' ? (next ?? 'EOF') : word)}`);
  }

  /**
   * Follows a path. A block and a one-element list are interchangeable in HCL, so the path may have an extra
   * or missing index.
   */
  find(at: TreeValue, [first, ...rest]: readonly string[], offset: number): number | undefined {
    if (first === undefined) return offset;
    if (Array.isArray(at)) {
      const item = at[Number(first)];
      if (item !== undefined) return this.find(item, rest, this.#offsets.get(at)?.get(first) ?? offset);
      return at.length === 1 && at[0] !== undefined ? this.find(at[0], [first, ...rest], offset) : undefined;
    }
    if (at === null || typeof at !== 'object') return undefined;
    const names = [first.toLowerCase(), first.replace(/^(service|check)s$/i, '$1').toLowerCase()];
    const key = Object.keys(at).find((name) => names.includes(name.toLowerCase()));
    if (key !== undefined) return this.find(at[key] ?? null, rest, this.#offsets.get(at)?.get(key) ?? offset);
    return /^\d+$/.test(first) ? this.find(at, rest, offset) : undefined;
  }

  #item(items: Tree, depth: number): void {
    const start = this.#at;
    const key = this.#key();
    if (INDEX_KEY.test(key)) sparseObject(items);
    const before = Object.hasOwn(items, key) ? items[key] : undefined;
    const next = this.#peek();
    const isAssignment = next === '=' || (this.#isJson && next === ':');
    if (before !== undefined && (isAssignment || typeof before !== 'object'))
      this.#hooks?.onRepeated?.(key, this.offsetOf(items, key), start);
    if (isAssignment) {
      this.#at++;
      items[key] = this.value(depth);
      this.#note(items, key, start);
      return;
    }
    const labels: [label: string, offset: number][] = [];
    while (/["A-Za-z_]/.test(this.#peek() ?? '')) {
      const offset = this.#at;
      labels.push([this.#key(), offset]);
    }
    if (this.#peek() !== '{') this.#fail(`key '${key}' expected start of object ('{') or assignment ('=')`);
    this.#at++;
    let block: Tree = this.body('}', depth + 1);
    for (const [label, offset] of labels.reverse()) {
      const outer = INDEX_KEY.test(label) ? sparseObject(emptyBlock()) : emptyBlock();
      outer[label] = block;
      block = outer;
      this.#note(block, label, offset);
    }
    if (before === undefined) {
      items[key] = block;
      this.#note(items, key, start);
      return;
    }
    // Repeated blocks form a list.
    const list = Array.isArray(before) ? before : [before];
    if (list !== before) this.#note(list, 0, this.offsetOf(items, key));
    items[key] = list;
    list.push(block);
    this.#note(list, list.length - 1, start);
  }

  #key(): string {
    if (this.#peek() === '"') return this.#string();
    const word = this.#take(/[A-Za-z_][\w.-]*/y);
    if (word === '') this.#fail(`illegal character ${JSON.stringify(this.#peek() ?? 'EOF')}`);
    return word;
  }

  #list(depth: number): TreeValue[] {
    if (depth > MAX_DEPTH) this.#fail('nesting is too deep');
    this.#at++;
    const items: TreeValue[] = [];
    for (;;) {
      if (this.#peek() === ']') {
        this.#at++;
        return items;
      }
      this.#note(items, items.length, this.#at);
      items.push(this.value(depth));
      if (this.#peek() === ',') this.#at++;
      else if (this.#peek() !== ']') this.#fail('error parsing list, expected comma or list end');
    }
  }

  #string(): string {
    const quoted = this.#take(/"(?:[^"\\\n]|\\.)*"/y);
    if (quoted === '') this.#fail('literal not terminated');
    const content = quoted.slice(1, -1);
    if (!content.includes('\\')) return content;
    return content.replace(/\\(u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|.)/g, (_, code: string, offset: number) => {
      const character = unescaped(code);
      if (character !== undefined) return character;
      this.#at += offset + 1 - quoted.length;
      return this.#fail('illegal char escape; write a backslash as \\\\');
    });
  }

  #heredoc(): string {
    const start = this.#at;
    const [, dash, marker] = /^<<(-?)([A-Za-z_]\w*)\r?\n/.exec(this.#take(/<<-?[A-Za-z_]\w*\r?\n/y)) ?? [];
    if (marker === undefined) this.#fail('heredoc anchor not found');
    const body = this.#text.slice(this.#at);
    const end = new RegExp(`^([ \\t]*)${marker}[ \\t]*\\r?$`, 'm').exec(body);
    if (end === null) {
      this.#at = start;
      this.#fail('heredoc not terminated');
    }
    this.#at += end.index + end[0].length;
    const content = body.slice(0, end.index);
    return dash === '-' ? unindented(content, end[1] ?? '') : content;
  }

  /** Skips whitespace and comments and returns the next character. */
  #peek(): string | undefined {
    const text = this.#text;
    while (text[this.#at] === ' ' || text[this.#at] === '\n') this.#at++;
    const next = text[this.#at];
    if (next === undefined || (next > ' ' && next <= '~' && next !== '#' && next !== '/')) return next;
    this.#take(/(?:\s+|#[^\n]*|\/\/[^\n]*|\/\*[\s\S]*?\*\/)+/y);
    return this.#text[this.#at];
  }

  /** Consumes a match of a sticky pattern. Returns '' if it does not match. */
  #take(pattern: RegExp): string {
    const start = this.#at;
    pattern.lastIndex = start;
    if (pattern.test(this.#text)) this.#at = pattern.lastIndex;
    return this.#text.slice(start, this.#at);
  }

  #note(container: TreeValue, key: string | number, offset: number): void {
    if (this.#hooks === undefined) return;
    const offsets = this.#offsets.get(container) ?? new Map<string, number>();
    this.#hooks.onValue?.(offsets.size);
    this.#offsets.set(container, offsets.set(String(key), offset));
  }

  #fail(what: string): never {
    const { line, column } = lineColumn(this.#text, this.#at);
    throw new HclError(`At ${line}:${column}: ${what}`, this.#at);
  }
}

/** A null prototype makes keys such as `__proto__` ordinary properties. */
function emptyBlock(): Tree {
  return Object.create(null) as Tree;
}

/** Takes the closing marker's indent off every line, or off none when one has less. */
function unindented(content: string, indent: string): string {
  const lines = content.split('\n');
  const isIndented = lines.every(
    (line, i) => line.startsWith(indent) || (i === lines.length - 1 && line === ''),
  );
  return isIndented ? lines.map((line) => line.slice(indent.length)).join('\n') : content;
}

/** Returns undefined for an invalid Unicode escape. */
function unescaped(code: string): string | undefined {
  if (/^[uU]/.test(code)) {
    const codePoint = Number.parseInt(code.slice(1), 16);
    return codePoint <= 0x10ffff ? String.fromCodePoint(codePoint) : undefined;
  }
  return { n: '\n', t: '\t', r: '\r', a: '\x07', b: '\b', f: '\f', v: '\v' }[code] ?? code;
}
