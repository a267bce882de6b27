/** Reads the files of `services register` and `services deregister`. */

import { withoutComments } from '../../../shared/formats/json-file.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { fromTree } from '../../../shared/model/read-tree.ts';
import { readTextFile } from '../../../shared/node/text-file.ts';
import { readConfigPath } from '../../config/load.ts';
import { SETTINGS } from '../../config/settings.ts';

export interface Registration {
  readonly id: string;
  readonly name: string;
  /** The request body. */
  readonly json: string;
}

/**
 * Every service of the files, in order. Other keys of the files are ignored.
 * @throws ConfigError, ShapeError
 */
export function readServiceFiles(
  paths: readonly string[],
  registrationOf: (service: ServiceDefinition) => Registration,
): Registration[] {
  return paths.flatMap(
    (path) =>
      requestBodyIn(path) ??
      readConfigPath(path, undefined, []).flatMap(({ tree }) =>
        fromTree(SETTINGS.fields.services, tree.services).map(registrationOf),
      ),
  );
}

/** Reads a file in the format of the HTTP API, which unlike a configuration file has a top-level `Name`. The agent validates it. */
function requestBodyIn(path: string): Registration | undefined {
  try {
    const json = /\.json$/i.test(path) ? withoutComments(readTextFile(path)) : '{}';
    const fields = new Map(
      Object.entries(JSON.parse(json)).map(([key, value]) => [key.toLowerCase(), value]),
    );
    const name = fields.get('name');
    return typeof name === 'string' ? { id: String(fields.get('id') || name), name, json } : undefined;
  } catch {
    // The reader of configuration files reports the problem, with its position.
    return undefined;
  }
}
