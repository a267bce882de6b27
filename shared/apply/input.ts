/** The services and keys declared by input files, independent of their format. */

import type { ServiceDefinition } from '../model/definitions.ts';
import type { Uint64 } from '../model/schema.ts';
import { idPart, type Row } from './row.ts';

/** The limit for all files of one run together. */
export const MAX_INPUT_BYTES = 16 * 1024 * 1024;
export const MAX_ENTRIES = 50_000;
export const TOO_LARGE = `the input exceeds the limit of ${MAX_INPUT_BYTES / 1024 / 1024} MiB; split it into several runs`;
export const TOO_MANY = `the input exceeds the limit of ${MAX_ENTRIES} entries; split it into several runs`;

/** Precedes the flags of `apply` in a problem. */
export const FLAGS_HINT = 'to read this file, add: ';

/** The input exceeds a limit. Unlike a problem, this ends the reading of all files. */
export class LimitError extends Error {
  override readonly name = 'LimitError';
}

export interface RowInput {
  /** For messages: `targets.csv, row 4`. */
  readonly location: string;
  readonly row: Row;
  /** The row is from a host list, so an empty address is an omission. */
  readonly needsAddress?: boolean;
  /** Meta keys whose values the plan must not show. */
  readonly secretKeys?: readonly string[];
  /** The fields for which the row's table has columns. Default: all. */
  readonly fields?: ReadonlySet<string>;
  /** The fields that have no column and got their value from `-service` or `-port`. */
  readonly defaulted?: readonly string[];
  /** The row with another default port, which an added check follows. */
  readonly atPort?: (port: string) => Row;
  /** Without a column that its table lacks, the row fits several instances. */
  readonly isAmbiguous?: boolean;
  /** By field, the flag that turns its column into Meta. */
  readonly metaFlags?: Readonly<Record<string, string>>;
}

export type ServiceInput =
  | RowInput
  | {
      readonly location: string;
      readonly definition: ServiceDefinition;
      /** From a `file_sd` file, so its ID is derived and it has no tags of its own. */
      readonly isTarget?: true;
      /** A repeated target whose labels equal those of no registered one. */
      readonly isIdGuessed?: true;
    };

export interface KeyInput {
  readonly location: string;
  readonly key: string;
  readonly value: Uint8Array;
  readonly flags: Uint64;
}

/** What is known of a row, host or target that has a problem. */
export interface UnreadableRow {
  readonly id?: string | undefined;
  /** Only if it is valid. */
  readonly address?: string | undefined;
  /** The ID survives an edit of the address, so an unregistered one is a new row's. */
  readonly isIdStable?: boolean;
}

/** A target without text. It declares nothing, but may have replaced a registered one. */
export interface EmptyTarget {
  readonly location: string;
  /** See `netboxDevice`. */
  readonly device: string;
}

export interface Input {
  readonly services: readonly ServiceInput[];
  readonly keys: readonly KeyInput[];
  /** Each starts with its location and ends with a remedy. */
  readonly problems: readonly string[];
  /** One for each of the problems that concern a single row. */
  readonly unreadable: readonly UnreadableRow[];
  readonly emptyTargets: readonly EmptyTarget[];
  /** Warnings about guessed, unread or altered input. */
  readonly warnings: readonly string[];
  /** The rows and sheets that declare nothing, each with its reason: `hosts.csv, rows 3-4: comment`. */
  readonly skipped: readonly string[];
}

/** An `Input` that a reader is still filling. */
export type InputBuilder = { readonly [K in keyof Input]: Input[K][number][] };

export const emptyInput = (): InputBuilder => ({
  services: [],
  keys: [],
  problems: [],
  unreadable: [],
  emptyTargets: [],
  warnings: [],
  skipped: [],
});

export function mergeInputs(inputs: readonly Input[]): Input {
  return {
    services: inputs.flatMap(({ services }) => services),
    keys: inputs.flatMap(({ keys }) => keys),
    problems: inputs.flatMap(({ problems }) => problems),
    unreadable: inputs.flatMap(({ unreadable }) => unreadable),
    emptyTargets: inputs.flatMap(({ emptyTargets }) => emptyTargets),
    warnings: inputs.flatMap(({ warnings }) => warnings),
    skipped: inputs.flatMap(({ skipped }) => skipped),
  };
}

export type Format = 'csv' | 'xlsx' | 'json' | 'yaml' | 'hcl';

const FORMATS: ReadonlyMap<string, Format> = new Map([
  ['csv', 'csv'],
  ['tsv', 'csv'],
  ['xlsx', 'xlsx'],
  ['json', 'json'],
  ['yaml', 'yaml'],
  ['yml', 'yaml'],
  ['hcl', 'hcl'],
]);

export function formatOfName(fileName: string): Format | undefined {
  return FORMATS.get(/\.(\w+)$/.exec(fileName)?.[1]?.toLowerCase() ?? '');
}

export const NETBOX_REMEDY =
  'for NetBox, install netbox-plugin-prometheus-sd and read /api/plugins/prometheus-sd/devices/?status=active';
export const STDIN_NAME = '<stdin>';
export const NEEDS_SERVICE = 'no service name; to set one, add -service NAME';

/** A service name from a file's name: `node` for `targets/node.yml`. '' if it has none. */
export function nameOfFile(fileName: string): string {
  return fileName === STDIN_NAME ? '' : idPart(fileName.replace(/^.*[/\\]|\.\w+$/g, ''));
}
