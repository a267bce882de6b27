/** Parses JSON with comments. `JSON.parse` would hide repeated names, positions and the spelling of numbers. */

import { GoJsonError, parseJsonText } from '../../formats/go-json-parse.ts';
import { withoutComments } from '../../formats/json-file.ts';
import {
  collection,
  DocumentError,
  lineFinder,
  MAX_DEPTH,
  type Node,
  scalar,
  TOO_DEEP,
  valueCounter,
} from './node.ts';

const BLANKS = /[ \t\r\n]*/y;
const LITERAL = /true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?/y;

/** @returns no document for a blank text, and otherwise one @throws DocumentError, LimitError */
export function parseJsonNodes(source: string): Node[] {
  const text = withoutComments(source);
  const lineAt = lineFinder(text);
  const count = valueCounter();
  let at = 0;

  const peek = (): string | undefined => {
    BLANKS.lastIndex = at;
    BLANKS.test(text);
    at = BLANKS.lastIndex;
    return text[at];
  };
  const skip = (character: string): boolean => {
    const isNext = peek() === character;
    if (isNext) at++;
    return isNext;
  };
  const string = (): string => {
    const start = at++;
    for (; at < text.length && text[at] !== '"'; at++) if (text[at] === '\\') at++;
    try {
      return JSON.parse(text.slice(start, ++at));
    } catch {
      throw syntaxError(text);
    }
  };
  const member = (depth: number): Node => {
    if (peek() !== '"') throw syntaxError(text);
    const [line, name] = [lineAt(at), string()];
    if (!skip(':')) throw syntaxError(text);
    return value(depth, name, line);
  };
  const value = (depth: number, name = '', nameLine = 0): Node => {
    const first = peek();
    const line = nameLine || lineAt(at);
    if (first === '"') return scalar('text', name, line, string());
    if (first !== '[' && first !== '{') return literal(name, line);
    if (depth >= MAX_DEPTH) throw new DocumentError(line, TOO_DEEP);
    at++;
    const close = first === '[' ? ']' : '}';
    const items: Node[] = [];
    while (!skip(close)) {
      if (items.length > 0 && !skip(',')) throw syntaxError(text);
      count(items.length);
      items.push(first === '[' ? value(depth + 1) : member(depth + 1));
    }
    return collection(first === '[' ? 'list' : 'map', name, line, items);
  };
  const literal = (name: string, line: number): Node => {
    LITERAL.lastIndex = at;
    const word = LITERAL.exec(text)?.[0];
    if (word === undefined) throw syntaxError(text);
    at += word.length;
    if (word === 'null') return scalar('null', name, line, '');
    return scalar(word === 'true' || word === 'false' ? 'boolean' : 'number', name, line, word);
  };

  if (peek() === undefined) return [];
  const document = value(0);
  if (peek() !== undefined) throw syntaxError(text);
  return [document];
}

/** Describes the error in the same words as for an agent's configuration. */
function syntaxError(text: string): Error {
  try {
    parseJsonText(text);
    return new Error('invalid JSON');
  } catch (error) {
    if (!(error instanceof GoJsonError)) throw error;
    const column = error.offset - text.lastIndexOf('\n', error.offset - 1);
    const remedy = 'check the quotes, commas and brackets there';
    return new DocumentError(
      lineFinder(text)(error.offset),
      `${error.message} in column ${column}; ${remedy}`,
    );
  }
}
