/** Reads the JSON of `proconsul kv export`. */

import { messageOf } from '../../../shared/errors.ts';
import { withoutComments } from '../../../shared/formats/json-file.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { keyProblem } from '../kv/kv-key.ts';
import { base64FromBytes, bytesFromBase64, flagsProblem } from '../kv/kv-value.ts';

export interface ImportedKey {
  readonly key: string;
  /** Decimal digits. */
  readonly flags: string;
  /** Canonical base64. */
  readonly value: string;
}

export interface ImportedKeys {
  readonly keys: readonly ImportedKey[];
  /** If there are any, nothing may be imported. */
  readonly problems: readonly string[];
}

/** The limit of both Export and Import. A tab holds several copies of the file. */
export const MAX_FILE_BYTES = 64 * 1024 * 1024;

const FORMAT = 'the output of "proconsul kv export" is a list of objects with "key", "flags" and "value"';
/** The fields that Consul Enterprise's export and a `?recurse` response add. */
const IGNORED = ['namespace', 'partition', 'createindex', 'modifyindex', 'lockindex', 'session'];

/**
 * @param prefix the folder that receives the keys, or ''
 * @throws Error if the text is not a JSON list, or the prefix is invalid
 */
export function readExport(text: string, prefix = ''): ImportedKeys {
  const items = parseList(text);
  const folder = prefix.replace(/[^/]$/, '$&/');
  const problem = folder && keyProblem(folder);
  if (problem) throw new Error(`The prefix is invalid. ${problem}`);
  const keys = new Map<string, ImportedKey>();
  const problems: string[] = [];
  for (const [at, item] of items.entries()) {
    try {
      const entry = readEntry(item, folder);
      if (keys.has(entry.key)) throw new Error(`${JSON.stringify(entry.key)} appears more than once.`);
      keys.set(entry.key, entry);
    } catch (error) {
      problems.push(`Entry ${at + 1}: ${messageOf(error)}`);
    }
  }
  return { keys: [...keys.values()], problems };
}

/** @throws Error if this browser's JSON parser has rounded the flags */
export function exactFlagsOf(flags: KvEntry['Flags']): string {
  if (typeof flags === 'number' && flags > Number.MAX_SAFE_INTEGER)
    throw new Error('Flags above 2^53 need plain digits and a current browser.');
  return String(flags);
}

function parseList(text: string): unknown[] {
  if (text.trim() === '') throw new Error('The input is empty.');
  let json: unknown;
  try {
    json = parseUint64Json(withoutComments(text));
  } catch (error) {
    throw new Error(`The input is not JSON: ${messageOf(error)}`);
  }
  if (!Array.isArray(json)) throw new Error(`The input is not a list; ${FORMAT}.`);
  return json;
}

function readEntry(item: unknown, folder: string): ImportedKey {
  if (typeof item !== 'object' || item === null || Array.isArray(item))
    throw new Error(`It is not an object; ${FORMAT}.`);
  // Like the CLI, ignore the case of field names.
  const fields = new Map(Object.entries(item).map(([name, value]) => [name.toLowerCase(), value]));
  const unknown = [...fields.keys()].find((name) => !['key', 'flags', 'value', ...IGNORED].includes(name));
  if (unknown !== undefined) throw new Error(`The field ${JSON.stringify(unknown)} is unknown; ${FORMAT}.`);
  const name: unknown = fields.get('key');
  if (typeof name !== 'string' || name === '' || !name.isWellFormed()) throw new Error('"key" must be text.');
  try {
    return {
      key: folder + name,
      flags: readFlags(fields.get('flags') ?? 0),
      value: readValue(fields.get('value')),
    };
  } catch (error) {
    throw new Error(`${JSON.stringify(folder + name)}: ${messageOf(error)}`);
  }
}

function readFlags(flags: unknown): string {
  if (typeof flags !== 'number' && typeof flags !== 'bigint')
    throw new Error('"flags" must be a number, without quotes.');
  const digits = exactFlagsOf(flags);
  const problem = flagsProblem(digits);
  if (problem !== undefined) throw new Error(problem);
  return digits;
}

/** A missing value is refused, because it would empty the key. Padding is required, so that most plain text is too. */
function readValue(value: unknown): string {
  if (value === null) return '';
  if (value === undefined) throw new Error('"value" is missing.');
  const compact = typeof value === 'string' ? value.replace(/[\r\n]/g, '') : undefined;
  if (compact === undefined || compact.length % 4 !== 0 || !/^[A-Za-z0-9+/]*={0,2}$/.test(compact))
    throw new Error('"value" must be base64.');
  return base64FromBytes(bytesFromBase64(compact));
}
