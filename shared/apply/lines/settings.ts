/** Reads `.env` and `.properties` files as keys. Any line may hold a secret, so messages quote none. */

import { envAssignments, UNBALANCED_QUOTES } from '../../formats/env-file.ts';
import type { Entry } from '../documents/entry.ts';
import { DocumentError, lineFinder } from '../documents/node.ts';
import { LimitError, MAX_ENTRIES, TOO_MANY } from '../input.ts';

interface Setting {
  readonly line: number;
  readonly key: string;
  readonly value: string;
  readonly warning?: string | undefined;
}

const ESCAPES: Readonly<Record<string, string>> = { t: '\t', n: '\n', r: '\r', f: '\f' };
const PARSERS = { env: envSettings, properties: propertySettings, settings: unambiguousSettings };
/** Spring merges the documents of a file too, unless one has such a key. */
const SPRING_CONDITION = /^spring\.(config\.activate\.|profiles$)/;
const encoder = new TextEncoder();

/** The last setting of a name counts. @throws DocumentError, LimitError */
export function settingEntries(text: string, file: string, format: keyof typeof PARSERS): Entry[] {
  const settings = [...PARSERS[format](text.replace(/\r\n?/g, '\n')).take(MAX_ENTRIES + 1)];
  if (settings.length > MAX_ENTRIES) throw new LimitError(TOO_MANY);
  const lastLines = new Map(settings.map(({ key, line }) => [key, line]));
  return settings.map(({ line, key, value, warning }) => ({ keys, warnings }) => {
    const location = `${file}, line ${line}`;
    const last = lastLines.get(key);
    if (last === line) keys.push({ location, key, value: encoder.encode(value), flags: 0 });
    else warnings.push(`${location}: ignored, because line ${last} sets the same name`);
    if (warning) warnings.push(`${location}: ${warning}`);
  });
}

/** Follows Node's `--env-file`, but refuses the lines that Node drops or truncates. */
function* envSettings(text: string): Generator<Setting> {
  const assignments = envAssignments(text, (line, problem) => new DocumentError(line, problem));
  for (const { line, name: key, quote, source } of assignments) {
    const isDoubleQuoted = quote === '"';
    if (isDoubleQuoted && source.includes('"')) throw new DocumentError(line, UNBALANCED_QUOTES);
    if (quote === '' && source.includes('#'))
      throw new DocumentError(
        line,
        '"#" may start a comment; quote the value, or put a space before the comment',
      );
    const mayExpand = quote !== "'" && /\$[{(A-Za-z_]/.test(source);
    const warning =
      mayExpand || (isDoubleQuoted && /\\[^n]/.test(source))
        ? 'variables, and escapes other than \\n, are stored as written; use single quotes to confirm it'
        : undefined;
    yield { line, key, value: isDoubleQuoted ? source.replaceAll('\\n', '\n') : source, warning };
  }
}

/** Follows `java.util.Properties.load`. */
function* propertySettings(text: string): Generator<Setting> {
  const separator = /^[#!]---(?=[ \t]*$)/m.exec(text);
  const mixed =
    separator &&
    `"${separator[0]}" in line ${lineFinder(text)(separator.index)} separates Spring profiles, but the values of all are stored, and the last one counts; give each profile its own file`;
  let [number, line, pending] = [0, 0, ''];
  for (const [, content = ''] of `${text}\n\n`.matchAll(/[ \t\f]*([^\n]*)\n/g)) {
    number++;
    if (pending === '' && /^([#!]|$)/.test(content)) continue;
    if (pending === '') line = number;
    const isContinued = content.replaceAll('\\\\', '').endsWith('\\');
    pending += isContinued ? content.slice(0, -1) : content;
    if (isContinued) continue;
    const keyLength = pending.replace(/\\./gs, '__').search(/[=: \t\f]|$/);
    const value = pending.slice(keyLength).replace(/^[ \t\f]*[=:]?[ \t\f]*/, '');
    const quotes = /^(["']).*\1$/.test(value) ? 'the quotes are part of the value, as in Java' : undefined;
    const key = unescaped(pending.slice(0, keyLength), line);
    const warning = mixed && SPRING_CONDITION.test(key) ? mixed : quotes;
    yield { line, key, value: unescaped(value, line), warning };
    pending = '';
  }
}

function unescaped(text: string, line: number): string {
  return text.replace(/\\(u[\da-fA-F]{4}|.)/gs, (_, code: string) => {
    if (code === 'u')
      throw new DocumentError(line, '\\u needs four hexadecimal digits; write a backslash as \\\\');
    return code.length > 1
      ? String.fromCharCode(Number.parseInt(code.slice(1), 16))
      : (ESCAPES[code] ?? code);
  });
}

/** Without quotes, escapes and trailing comments, both formats give the same keys. */
function* unambiguousSettings(text: string): Generator<Setting> {
  for (const { 0: content, index } of text.matchAll(/\S[^\n]*/g))
    if (!/^#|^[\w.-]+\s*=(?!\s*["'`])[^\\#]*$/.test(content))
      throw new DocumentError(
        lineFinder(text)(index),
        'the meaning of this line depends on the format; end the file name in .env or .properties',
      );
  yield* envSettings(text);
}
