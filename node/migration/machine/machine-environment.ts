/** The environment variables of an agent's unit, which its script checks and watch handlers inherit. */

import { globSync, readFileSync } from 'node:fs';

type Properties = Partial<Record<string, string>>;

/** The properties of a unit that `lostVariables` reads. */
export const ENVIRONMENT_PROPERTIES = ['Environment', 'EnvironmentFiles', 'ExecStart'];

const GO_RUNTIME = ['GOMAXPROCS', 'GOGC', 'GOMEMLIMIT', 'GODEBUG', 'GOTRACEBACK'];

/**
 * The names that Consul's unit sets and Proconsul's does not, except those that only build the command line.
 *
 * @param hiddenFiles the environment files that Proconsul's unit has when it is not a placeholder
 * @throws Error if an environment file cannot be read
 */
export function lostVariables(
  consul: Properties,
  proconsul: Properties,
  hiddenFiles: readonly string[],
): string[] {
  const inCommand = consul.ExecStart?.match(/(?<=\$\{?)\w+/g) ?? [];
  const kept = new Set([...namesIn(proconsul, hiddenFiles), ...inCommand, ...GO_RUNTIME]);
  return [...new Set(namesIn(consul, [])).difference(kept)].sort();
}

function namesIn(
  { Environment = '', EnvironmentFiles = '' }: Properties,
  moreFiles: readonly string[],
): string[] {
  const assignments = Environment.match(/"(?:[^"\\]|\\.)*"|\S+/g) ?? [];
  const files = globSync([...(EnvironmentFiles.match(/^.+(?= \(ignore_errors=)/gm) ?? []), ...moreFiles]);
  const lines = files.flatMap((file) => readFileSync(file, 'utf8').replaceAll('\\\n', '').split('\n'));
  return [...assignments, ...lines].flatMap((text) => /^["\s]*(\w+)\s*=/.exec(text)?.[1] ?? []);
}
