/** Reads flags and files into one merged tree, in Consul's order of precedence. */

import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { listErrors } from '../../shared/errors.ts';
import { parseHcl } from '../../shared/formats/hcl.ts';
import { parseJsonFile, withoutComments } from '../../shared/formats/json-file.ts';
import { EncodingError } from '../../shared/formats/text-encoding.ts';
import type { Tree } from '../../shared/formats/tree.ts';
import { mergeTrees, readTree, SchemaError, setIn } from '../../shared/model/read-tree.ts';
import { isList, isMap, type Schema } from '../../shared/model/schema.ts';
import { readTextFile } from '../../shared/node/text-file.ts';
import { ConfigError, type ConfigSource, withLocations } from './config-error.ts';
import type { FlagSpec, FlagValue, ParsedFlags } from './flags.ts';
import type { SettingNotes } from './setting-kinds.ts';
import { SETTING_LEAVES, SETTINGS } from './settings.ts';

export interface LoadedConfig {
  readonly tree: Tree;
  readonly isDev: boolean;
  /** The files and fragments in merge order. */
  readonly sources: readonly ConfigSource[];
  /** Log messages about skipped files. */
  readonly warnings: readonly string[];
}

/** A flag that sets a key. */
interface SettingFlag extends FlagSpec {
  readonly key: string;
}

const SETTING_FLAGS: readonly SettingFlag[] = SETTING_LEAVES.flatMap(({ key, shape }) => {
  const { flag }: SettingNotes = shape.notes;
  if (flag === undefined) return [];
  const kind = flagKind(shape);
  const usage = kind === 'strings' ? `${shape.doc} Repeatable.` : shape.doc;
  return [{ name: flag, kind, key, usage }];
});

/** All flags of `agent`. */
export const AGENT_FLAGS: readonly FlagSpec[] = [
  ...SETTING_FLAGS,
  {
    name: 'config-dir',
    kind: 'strings',
    usage: 'Loads the .json and .hcl files in this directory, sorted by name. Repeatable.',
  },
  {
    name: 'config-file',
    kind: 'strings',
    usage: 'Loads this .json or .hcl file. Repeatable.',
  },
  {
    name: 'config-format',
    kind: 'string',
    usage: 'Parses every file as "hcl" or "json", whatever its name.',
  },
  {
    name: 'dev',
    kind: 'bool',
    usage: 'Runs a single in-memory server for development. Nothing is persisted.',
  },
  { name: 'hcl', kind: 'strings', usage: 'Inline settings in HCL. Repeatable.' },
];

/**
 * Merges, in increasing precedence: list flags, files in command-line order, scalar flags, `-hcl` fragments.
 * @throws ConfigError naming the file
 */
export function loadConfig(flags: ParsedFlags): LoadedConfig {
  if (flags.rest.length > 0) throw new ConfigError(`Unexpected extra arguments: [${flags.rest.join(' ')}]`);
  const format = formatOf(flags.values.get('config-format') ?? '');
  const warnings: string[] = [];
  const files = flags.order
    .filter(({ name }) => name === 'config-dir' || name === 'config-file')
    .flatMap(({ value }) => readConfigPath(String(value), format, warnings));
  const fragments = [flags.values.get('hcl') ?? []]
    .flat()
    .map((fragment) => parseSource(String(fragment), 'hcl', 'flag -hcl'));
  const given = SETTING_FLAGS.flatMap((flag) => {
    const value = flags.values.get(flag.name);
    return value === undefined ? [] : [{ ...flag, value }];
  });
  const lists: Tree = {};
  const scalars: Tree = {};
  for (const { key, value } of given) {
    if (Array.isArray(value)) setIn(lists, key, key === 'node_meta' ? metaPairs(value) : value);
    else setIn(scalars, key, value);
  }
  const names = new Map(given.map(({ key, name }) => [key, name]));
  const sources = [
    ...files,
    { name: 'flags', format: 'hcl', content: '', flags: names, tree: scalars } as const,
    ...fragments,
  ];
  const tree = sources.map((source) => source.tree).reduce(mergeTrees, lists);
  return { tree, isDev: flags.values.get('dev') === true, sources, warnings };
}

export interface ParsedSource extends ConfigSource {
  readonly tree: Tree;
}

/**
 * Reads one file, or every `.json` and `.hcl` file of a directory in name order. Skips empty files.
 * @throws ConfigError
 */
export function readConfigPath(
  path: string,
  format: ConfigSource['format'] | undefined,
  warnings: string[],
): ParsedSource[] {
  const isFolder = withOpenErrors(path, () => statSync(path).isDirectory());
  const names = isFolder
    ? withOpenErrors(path, () => readdirSync(path).sort()).map((name) => join(path, name))
    : [path];
  const files = names.filter((file) => !isFolder || statSync(file).isFile());
  return files.flatMap((file) => {
    // In a directory, only the files that Consul would load are loaded.
    const name = isFolder ? file : file.toLowerCase();
    const actual = format ?? (name.endsWith('.json') ? 'json' : name.endsWith('.hcl') ? 'hcl' : undefined);
    if (actual !== undefined) {
      const content = withOpenErrors(file, () => readTextFile(file));
      return withoutComments(content).trim() === '' ? [] : [parseSource(content, actual, file)];
    }
    if (!isFolder)
      throw new ConfigError(
        `file ${file} has unknown extension; must be .hcl or .json, or config format must be set`,
      );
    warnings.push(`skipping file ${file}, extension must be .hcl or .json, or config format must be set`);
    return [];
  });
}

function parseSource(content: string, format: ConfigSource['format'], name: string): ParsedSource {
  const source = { name, format, content: format === 'json' ? withoutComments(content) : content };
  return withLocations([source], `failed to parse ${name}: `, () => {
    const isHcl = format === 'hcl';
    const parsed = isHcl ? parseHcl(content) : parseJsonFile(content, name);
    if (typeof parsed !== 'object' || Array.isArray(parsed))
      throw new SchemaError(
        `json: cannot unmarshal ${Array.isArray(parsed) ? 'array' : typeof parsed} into Go value of type map[string]interface {}`,
      );
    const { tree, unknownKeys } = readTree(SETTINGS, parsed, { isHcl });
    if (unknownKeys.length > 0)
      throw new SchemaError(listErrors(unknownKeys.map((key) => `invalid config key ${key}`)), unknownKeys);
    return { ...source, tree };
  });
}

/** @throws ConfigError with Go's wording for common file system errors */
function withOpenErrors<T>(path: string, read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (error instanceof EncodingError) throw new ConfigError(`failed to parse ${error.message}`);
    const code = error instanceof Error && 'code' in error ? error.code : undefined;
    const reason =
      code === 'ENOENT'
        ? 'no such file or directory'
        : code === 'EACCES'
          ? 'permission denied'
          : String(error);
    throw new ConfigError(`config: Open failed on ${path}. open ${path}: ${reason}`, [], { cause: error });
  }
}

/** Parses the value of `-config-format`, where '' means unset. @throws ConfigError */
export function formatOf(value: FlagValue): ConfigSource['format'] | undefined {
  if (value === '') return undefined;
  if (value === 'json' || value === 'hcl') return value;
  throw new ConfigError("-config-format must be either 'hcl' or 'json'");
}

function flagKind(shape: Schema): FlagSpec['kind'] {
  if (isList(shape) || isMap(shape)) return 'strings';
  if (shape.is === 'bool' || shape.is === 'int') return shape.is;
  return shape.is === 'duration-ms' ? 'duration' : 'string';
}

function metaPairs(pairs: readonly string[]): Tree {
  return Object.fromEntries(
    pairs.map((pair) => {
      const [, key, value] = /^([^:]*):?(.*)$/s.exec(pair) ?? [];
      return [key, value ?? ''];
    }),
  );
}
