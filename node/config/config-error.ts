/** Configuration errors: Consul's message plus source locations. */

import { GoJsonError } from '../../shared/formats/go-json-parse.ts';
import { HclError, keyOffset, lineColumn } from '../../shared/formats/hcl.ts';
import { SchemaError } from '../../shared/model/read-tree.ts';

export interface ConfigLocation {
  /** A file path as given, or a label such as `flag -bind`. */
  readonly file: string;
  /** Empty for a syntax error. */
  readonly key: string;
  /** One-based; 0 for flags. */
  readonly line: number;
  readonly column: number;
}

/** Scripts match on the message, so it is identical to Consul's and the locations are stored separately. */
export class ConfigError extends Error {
  override readonly name = 'ConfigError';
  readonly locations: readonly ConfigLocation[];

  constructor(message: string, locations: readonly ConfigLocation[] = [], options?: ErrorOptions) {
    super(message, options);
    this.locations = locations;
  }
}

/** A file, HCL fragment or set of flags that contributes to the configuration. */
export interface ConfigSource {
  /** A path, or `flag -hcl`. */
  readonly name: string;
  readonly format: 'json' | 'hcl';
  readonly content: string;
  /** Maps each key to the flag that set it, since flags have no source text. */
  readonly flags?: ReadonlyMap<string, string>;
}

/**
 * Runs `read` and annotates its error with the last definition of each key, or with the position of a syntax
 * error.
 * @param sources in increasing order of precedence
 * @throws ConfigError
 */
export function withLocations<T>(sources: readonly ConfigSource[], prefix: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    const [only] = sources;
    // The message of a JSON syntax error already ends with its position.
    if (error instanceof GoJsonError) throw new ConfigError(prefix + error.message);
    if (error instanceof HclError && only !== undefined) {
      const place = { file: only.name, key: '', ...lineColumn(only.content, error.offset) };
      throw new ConfigError(prefix + error.message, [place]);
    }
    if (!(error instanceof SchemaError)) throw error;
    throw new ConfigError(
      prefix + error.message,
      error.keys.flatMap((key) => locationOf(key, sources)),
    );
  }
}

function locationOf(key: string, sources: readonly ConfigSource[]): ConfigLocation[] {
  for (const { name, format, content, flags } of sources.toReversed()) {
    const flag = flags?.get(key);
    if (flag !== undefined) return [{ file: `flag -${flag}`, key, line: 0, column: 0 }];
    const offset = keyOffset(content, format === 'json', key);
    if (offset !== undefined) return [{ file: name, key, ...lineColumn(content, offset) }];
  }
  return [];
}

/** Formats one line per location, such as `at agent.hcl:3:5: ports.http`. Empty if there are none. */
export function locationLines(error: unknown): string {
  if (!(error instanceof ConfigError)) return '';
  const lines = error.locations.map(({ file, line, column, key }) => {
    return `    at ${file}${line === 0 ? '' : `:${line}:${column}`}${key === '' ? '' : `: ${key}`}\n`;
  });
  return lines.join('');
}
