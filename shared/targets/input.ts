/** The services and keys declared by input files, independent of their format. */

import type { ServiceDefinition } from '../model/definitions.ts';
import type { Uint64 } from '../model/schema.ts';
import type { Row } from './row.ts';

/** The limit for all files of one run together. */
export const MAX_INPUT_BYTES = 16 * 1024 * 1024;
export const MAX_ENTRIES = 50_000;
export const TOO_LARGE = `the input exceeds the limit of ${MAX_INPUT_BYTES / 1024 / 1024} MiB`;
export const TOO_MANY = `the input exceeds the limit of ${MAX_ENTRIES} entries`;

/** `location` is for messages: `targets.csv, row 4`. */
export type ServiceInput =
  | { readonly location: string; readonly definition: ServiceDefinition }
  | { readonly location: string; readonly row: Row };

export interface KeyInput {
  readonly location: string;
  readonly key: string;
  readonly value: Uint8Array;
  readonly flags: Uint64;
}

export interface Input {
  readonly services: readonly ServiceInput[];
  readonly keys: readonly KeyInput[];
  /** Each starts with its location. */
  readonly problems: readonly string[];
}

export const NO_INPUT: Input = { services: [], keys: [], problems: [] };

export function invalidInput(location: string, message: string): Input {
  return { ...NO_INPUT, problems: [`${location}: ${message}`] };
}

export function mergeInputs(inputs: readonly Input[]): Input {
  return {
    services: inputs.flatMap(({ services }) => services),
    keys: inputs.flatMap(({ keys }) => keys),
    problems: inputs.flatMap(({ problems }) => problems),
  };
}

export type Format = 'csv' | 'json' | 'yaml' | 'hcl';

const FORMATS: ReadonlyMap<string, Format> = new Map([
  ['csv', 'csv'],
  ['tsv', 'csv'],
  ['json', 'json'],
  ['yaml', 'yaml'],
  ['yml', 'yaml'],
  ['hcl', 'hcl'],
]);

export function formatOfName(fileName: string): Format | undefined {
  return FORMATS.get(/\.(\w+)$/.exec(fileName)?.[1]?.toLowerCase() ?? '');
}

/** Inspects the text if the name has no known extension, as with pasted text or a pipe. */
export function formatOf(fileName: string, text: string): Format {
  const start = text.slice(0, 1000).trimStart();
  const guess = /^(\{|\[\s*[{\]])/.test(start)
    ? 'json'
    : /^(---|- \w+:|(services|keys):)/.test(start)
      ? 'yaml'
      : 'csv';
  return formatOfName(fileName) ?? guess;
}

/** @throws Error for a ZIP or OLE container, which is what spreadsheets save by default */
export function rejectWorkbook(bytes: Uint8Array, fileName: string): void {
  if (['80,75,3,4', '208,207,17,224'].includes(bytes.subarray(0, 4).join()))
    throw new Error(`${fileName}: this is a workbook or an archive; save the sheet as CSV`);
}

/** The encoding that a byte order mark declares. */
export function declaredEncoding([a, b, c]: Uint8Array): string | undefined {
  if (a === 0xff && b === 0xfe) return 'utf-16le';
  if (a === 0xfe && b === 0xff) return 'utf-16be';
  return a === 0xef && b === 0xbb && c === 0xbf ? 'utf-8' : undefined;
}
