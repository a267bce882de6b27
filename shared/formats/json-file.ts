/** JSON as users write it: with `//` and `#` comments, and with syntax errors reported by position. */

import { GoJsonError, parseJsonText } from './go-json-parse.ts';
import { lineColumn } from './hcl.ts';

/**
 * @param fileName omitted for a command-line argument, whose errors have no position
 * @throws GoJsonError with Go's message, which scripts match, and `at FILE:LINE:COLUMN` on a second line
 */
export function parseJsonFile(text: string, fileName?: string): unknown {
  try {
    return parseJsonText(withoutComments(text));
  } catch (error) {
    if (!(error instanceof GoJsonError) || fileName === undefined) throw error;
    const { line, column } = lineColumn(text, error.offset);
    throw new GoJsonError(`${error.message}\n    at ${fileName}:${line}:${column}`, error.offset);
  }
}

/** Replaces comments with spaces, so that everything else keeps its position. */
export function withoutComments(text: string): string {
  let result = '';
  let isInString = false;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') isInString = !isInString;
    else if (isInString) at += character === '\\' ? 1 : 0;
    else if (character === '#' || (character === '/' && text[at + 1] === '/')) {
      const lineEnd = text.indexOf('\n', at);
      const end = lineEnd === -1 ? text.length : lineEnd;
      result += text.slice(result.length, at) + ' '.repeat(end - at);
      at = end;
    }
  }
  return result + text.slice(result.length);
}

/** Distinguishes JSON from HCL where a file may hold either. */
export function isJsonObject(text: string): boolean {
  return withoutComments(text).trimStart().startsWith('{');
}
