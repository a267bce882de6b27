/** Reads input files of every format, for the CLI and the web UI. */

import { messageOf } from '../errors.ts';
import { entriesOf } from './documents/document.ts';
import type { Entry } from './documents/entry.ts';
import { labelNames } from './documents/file-sd.ts';
import { parseHclNodes } from './documents/hcl.ts';
import { parseJsonNodes } from './documents/json.ts';
import { DocumentError, type Node } from './documents/node.ts';
import { tableOfObjects, tableOfTexts } from './documents/records.ts';
import {
  emptyInput,
  type Format,
  formatOfName,
  type Input,
  LimitError,
  MAX_ENTRIES,
  TOO_MANY,
} from './input.ts';
import { type LineFormat, lineFormatOf, settingsFormatOfName } from './lines/format.ts';
import { inventoryLines, readInventory } from './lines/inventory.ts';
import { inventoryHosts } from './lines/inventory-hosts.ts';
import { settingEntries } from './lines/settings.ts';
import { looksLikeYamlInventory, yamlInventoryRows } from './lines/yaml-inventory.ts';
import { parsePort } from './row.ts';
import type { Table, TableRow } from './tables/cells.ts';
import { parseCsv } from './tables/csv.ts';
import type { TableOptions } from './tables/options.ts';
import { divide } from './tables/sections.ts';
import { readTable } from './tables/table.ts';

export interface InputFile {
  readonly name: string;
  readonly bytes: Uint8Array;
  /** Decodes a text file, with LF line endings. */
  readonly text: () => string;
}

/** A file whose entries are counted but not decoded yet, so that oversized input is refused quickly. */
export interface ParsedFile {
  readonly entries: number;
  /** Present for CSV files and workbooks. */
  readonly table?: Table;
  /** The options of `table` that the format decides. */
  readonly fixed?: TableOptions;
  /** The lines of an Ansible inventory. */
  readonly inventory?: Table;
  /** The names of the labels in a `file_sd` file. */
  readonly labels?: ReadonlySet<string>;
  /** The file as a table, if it is a list of objects with a field that is mapped. */
  readonly asTable?: ParsedFile;
  /** A `.env` or `.properties` file, any of whose values may be a secret. */
  readonly isSettings?: boolean;
  read(options: TableOptions): Input;
}

/**
 * A syntax error becomes a problem of the result.
 *
 * @param sheet the sheet to read from a workbook; '' is the first that has content
 * @param mapped the titles of the columns that the user has mapped
 * @throws LimitError, or the error of `file.text`
 */
export async function parseFile(
  { name, bytes, text }: InputFile,
  sheet = '',
  mapped: readonly string[] = [],
): Promise<ParsedFile> {
  const signature = bytes.subarray(0, 4).join();
  if (signature === '208,207,17,224')
    return failed(
      `${name}: this is an .xls file or has a password; save it as .xlsx without a password, or as CSV`,
    );
  const content = signature === '80,75,3,4' ? undefined : text();
  try {
    if (content === undefined)
      return ofTable(await (await import('./tables/workbook.ts')).parseWorkbook(bytes, name, sheet));
    const format = formatOfName(name) ?? formatOfText(content, name);
    if (format === 'csv' || format === 'xlsx') return ofTable(parseCsv(content, name));
    if (format === 'inventory') return ofInventory(name, inventoryLines(content));
    if (format === 'ini')
      return failed(
        `${name}: INI settings are not supported; convert the file to .properties, or to YAML under "keys"`,
      );
    if (format === 'env' || format === 'properties' || format === 'settings')
      return { ...ofEntries(name, settingEntries(content, name, format)), isSettings: true };
    if (format === 'yaml' && isIniInventory(content, name))
      return failed(`${name}: this is an INI inventory; rename it, for example to hosts.ini`);
    return await ofDocuments(content, name, format, mapped);
  } catch (error) {
    return failedWith(name, error);
  }
}

/** Parses the files of one run. @throws LimitError as soon as they have too many entries together */
export async function parseFiles(
  files: readonly InputFile[],
  sheet = '',
  mapped: readonly string[] = [],
): Promise<ParsedFile[]> {
  const parsed: ParsedFile[] = [];
  let entries = 0;
  for (const file of files) {
    const next = await parseFile(file, sheet, mapped);
    entries += next.entries;
    if (entries > MAX_ENTRIES) throw new LimitError(`${file.name}: ${TOO_MANY}`);
    parsed.push(next);
  }
  // Beside a table, a mapping of `Name` is not meant for a list of service definitions.
  return parsed.some(({ table }) => table) ? parsed : parsed.map((each) => each.asTable ?? each);
}

/** Starts that resemble a document, but are a complete setting: `keys={"a":1}`, and in `.properties` also `service: web`. */
const SETTING_START = {
  env: /^[\w-]+\s*=(?! *[{[]+\n)/,
  properties: /^[\w-]+\s*(=(?! *[{[]+\n)|:(?! *\n+[ -]))/,
};

/** For a name whose extension does not decide, as with pasted text, a pipe or `prod.env`. */
function formatOfText(text: string, name: string): Format | LineFormat {
  const start = text
    .slice(0, 10_000)
    .replace(/^\s*(#|\/\/).*/gm, '')
    .trimStart();
  const settings = settingsFormatOfName(name);
  if (settings && SETTING_START[settings].test(start)) return settings;
  if (/^(\{|\[\s*[{"\]])/.test(start)) return 'json';
  if (/^(services?|keys)\s*(\{|=\s*[{[])/.test(start)) return 'hcl';
  if (/^(---|%YAML |-\s+\{?\w+:|(services?|keys|x-[\w-]+):)/.test(start)) return 'yaml';
  return settings ?? (looksLikeYamlInventory(start) ? 'yaml' : (lineFormatOf(text, name) ?? 'csv'));
}

/** Judges by the first line too, because a value in a YAML document may hold an inventory. */
function isIniInventory(text: string, name: string): boolean {
  const [first = ''] = /^[^#;\s].*/m.exec(text.slice(0, 10_000)) ?? [];
  const isHeadingOrHost = /^\[[\w.:-]+\]\s*(#|$)|^\w[\w.-]*(:\d+)?(\s+\w+=|\s*$)/.test(first);
  return isHeadingOrHost && lineFormatOf(text, name) === 'inventory';
}

async function ofDocuments(
  text: string,
  name: string,
  format: 'json' | 'yaml' | 'hcl',
  mapped: readonly string[],
): Promise<ParsedFile> {
  if (format === 'hcl') return ofEntries(name, entriesOf([parseHclNodes(text)], { name, format }));
  const parse: (text: string, isAnsible?: boolean) => Node[] =
    format === 'yaml' ? (await import('./documents/yaml.ts')).parseYamlNodes : parseJsonNodes;
  const isAnsible = looksLikeYamlInventory(text);
  const documents = parse(text, isAnsible);
  const rows = yamlInventoryRows(documents);
  if (rows) return ofInventory(name, rows);
  const hosts = format === 'json' && tableOfTexts(documents, name);
  if (hosts) return ofTable(hosts, { headerRow: 0 });
  const objects = mapped.length > 0 && tableOfObjects(documents, name, mapped);
  return {
    ...ofEntries(name, entriesOf(isAnsible ? parse(text) : documents, { name, format })),
    labels: labelNames(documents),
    ...(objects && { asTable: ofTable(objects, { headerRow: 1, hasOneHeader: true }) }),
  };
}

/** @param fixed the options that the format decides */
function ofTable(table: Table, fixed: TableOptions = {}): ParsedFile {
  const entries = divide(table, fixed).sections.reduce((sum, { rows }) => sum + rows.length, 0);
  const read = (options: TableOptions): Input => {
    const input = warnIfEmpty(table.name, readTable(table, { ...options, ...fixed }));
    if (!/\.ini$/i.test(table.file)) return input;
    const warning = `${table.file}: read as a table, so its first line may be a header and a port is not an SSH port; start an Ansible inventory with the line [all], and end a table's name in .csv`;
    return { ...input, warnings: [...input.warnings, warning] };
  };
  return { entries, table, fixed, read };
}

function ofInventory(file: string, rows: TableRow[]): ParsedFile {
  const inventory: Table = { file, name: file, rows, sheets: [], unreadSheets: [] };
  return {
    entries: inventoryHosts(inventory.rows).length,
    inventory,
    read(options) {
      try {
        return warnIfEmpty(inventory.file, readInventory(inventory, options));
      } catch (error) {
        // Skipping a heading can invalidate other lines.
        return failedWith(inventory.file, error).read(options);
      }
    },
  };
}

function ofEntries(name: string, entries: readonly Entry[]): ParsedFile {
  return {
    entries: entries.length,
    read({ service = '', port = '', ...options }) {
      const defaults = { ...options, service, port: parsePort(port) };
      const input = emptyInput();
      for (const entry of entries) entry(input, defaults);
      return warnIfEmpty(name, input);
    },
  };
}

function warnIfEmpty(name: string, input: Input): Input {
  const { services, keys, problems, warnings } = input;
  if (services.length + keys.length + problems.length > 0) return input;
  return { ...input, warnings: [...warnings, `${name}: no service or key was found in this file`] };
}

/** @throws LimitError */
function failedWith(name: string, error: unknown): ParsedFile {
  if (error instanceof LimitError) throw new LimitError(`${name}: ${error.message}`);
  return failed(
    `${name}${error instanceof DocumentError ? `, line ${error.line}` : ''}: ${messageOf(error)}`,
  );
}

function failed(problem: string): ParsedFile {
  return { entries: 0, read: () => ({ ...emptyInput(), problems: [problem] }) };
}
