/** The syntax tree that YAML, JSON and HCL share. Scalars keep their spelling, so `1.10` and `007` survive. */

import { quoted } from '../../instances/passwords.ts';
import { LimitError, MAX_ENTRIES, TOO_MANY } from '../input.ts';

export interface Node {
  /** `binary` is YAML's `!!binary`, with base64 text. */
  readonly kind: 'text' | 'number' | 'boolean' | 'binary' | 'null' | 'list' | 'map';
  /** The node's name in its map, or ''. */
  readonly name: string;
  /** Of the name, if there is one. Counted from 1. */
  readonly line: number;
  /** A scalar as written, without quotes and escapes. '' for null. */
  readonly text: string;
  readonly items: readonly Node[];
  /** The boolean or number in canonical spelling, if the document asks for YAML 1.1, which reads `yes` and `010` so. */
  readonly canonical?: string;
}

/** Bounds memory: 20 values for each of `MAX_ENTRIES` services. */
export const MAX_VALUES = 1_000_000;
export const TOO_MANY_VALUES = `the file exceeds the limit of ${MAX_VALUES} values; split it into several runs`;
export const MAX_DEPTH = 100;
export const TOO_DEEP = `nested more than ${MAX_DEPTH} levels deep; check the brackets and the indentation`;

/** A mistake that prevents reading the rest of a file. */
export class DocumentError extends Error {
  override readonly name = 'DocumentError';
  readonly line: number;

  constructor(line: number, message: string) {
    super(message);
    this.line = line;
  }
}

const NO_ITEMS: readonly Node[] = [];

export function scalar(kind: Node['kind'], name: string, line: number, text: string): Node {
  return { kind, name, line, text, items: NO_ITEMS };
}

/** @throws DocumentError if a map repeats a name */
export function collection(kind: 'list' | 'map', name: string, line: number, items: readonly Node[]): Node {
  const lines = new Map<string, number>();
  for (const item of kind === 'map' ? items : []) {
    const first = lines.get(item.name);
    if (first !== undefined) throw new DocumentError(item.line, repeatedName(item.name, first));
    lines.set(item.name, item.line);
  }
  // The copy has no spare capacity, which saves a third of a tree's memory.
  return { kind, name, line, text: '', items: items.slice() };
}

export function repeatedName(name: string, firstLine: number): string {
  return `duplicate key ${quoted(name)}, first used in line ${firstLine}; remove or rename one of them`;
}

export const isCollection = ({ kind }: Node): boolean => kind === 'list' || kind === 'map';

/** Field names are compared without regard to case. */
export function fieldOf({ items }: Node, name: string): Node | undefined {
  return items.find((item) => item.name.toLowerCase() === name);
}

/** Returns a function to call for every parsed value, with the number of values before it in its collection. */
export function valueCounter(): (siblings: number) => void {
  let count = 0;
  return (siblings) => {
    if (siblings >= MAX_ENTRIES) throw new LimitError(TOO_MANY);
    if (++count > MAX_VALUES) throw new LimitError(TOO_MANY_VALUES);
  };
}

/** Returns a function from offset to line number, which is fast for offsets near the previous one. */
export function lineFinder(text: string): (offset: number) => number {
  let [at, line] = [0, 1];
  return (offset) => {
    for (; at < offset; at++) if (text.charCodeAt(at) === 10) line++;
    while (at > offset) if (text.charCodeAt(--at) === 10) line--;
    return line;
  };
}
