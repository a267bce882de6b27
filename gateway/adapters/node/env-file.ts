/** Loads `gateway.env`, a file of NAME=VALUE lines, without a shell. */

import { messageOf } from '../../../shared/errors.ts';
import { lineColumn } from '../../../shared/formats/hcl.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { unreadableFileAdvice } from '../../../shared/node/unreadable-file.ts';
import { configFilePath, SettingsError } from '../../settings.ts';

/** An assignment, a comment or a blank line. `util.parseEnv` would skip malformed lines silently. */
const LINE =
  /[ \t]*(?:(?:export[ \t]+)?([A-Za-z_]\w*)[ \t]*=(?:[ \t]*"((?:[^"\\]|\\.)*)"|[ \t]*'([^']*)'|(?![ \t]*["'])(.*?)))?[ \t]*(?:(?<!\S)#.*)?(?:\n|$)/y;

/**
 * Returns the variables with those of `-config-file` added. Variables that are already set take precedence.
 *
 * @throws SettingsError naming the file and line
 */
export function withEnvFile(variables: NodeJS.ProcessEnv, args: readonly string[]): NodeJS.ProcessEnv {
  // A shell that sources a CRLF file leaves a carriage return at the end of each value.
  const own = Object.fromEntries(
    Object.entries(variables).map(([name, value]) => [name, value?.replace(/\r$/, '')]),
  );
  const path = configFilePath(own, args);
  if (path === '') return own;
  try {
    for (const [name, value] of parseAssignments(readTextFile(path), path)) own[name] ||= value;
    return own;
  } catch (error) {
    throw new SettingsError(`-config-file: ${messageOf(error)}${unreadableFileAdvice(error)}`);
  }
}

function parseAssignments(text: string, path: string): Map<string, string> {
  const values = new Map<string, string>();
  for (let at = 0; at < text.length; at = LINE.lastIndex) {
    LINE.lastIndex = at;
    const match = LINE.exec(text);
    if (match === null)
      throw new Error(`${path}:${lineColumn(text, at).line}:1: expected NAME=VALUE, with balanced quotes`);
    const [, name, doubleQuoted, singleQuoted, bare = ''] = match;
    if (name !== undefined)
      values.set(name, doubleQuoted?.replace(/\\(["\\$`])/g, '$1') ?? singleQuoted ?? bare.trim());
  }
  return values;
}
