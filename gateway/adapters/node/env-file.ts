/** Loads `gateway.env`, a file of NAME=VALUE lines, without a shell. */

import { messageOf } from '../../../shared/errors.ts';
import { envVariables } from '../../../shared/formats/env-file.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { unreadableFileAdvice } from '../../../shared/node/unreadable-file.ts';
import { configFilePath, SettingsError } from '../../settings.ts';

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
    for (const [name, value] of Object.entries(envVariables(readTextFile(path), path))) own[name] ||= value;
    return own;
  } catch (error) {
    throw new SettingsError(`-config-file: ${messageOf(error)}${unreadableFileAdvice(error)}`);
  }
}
