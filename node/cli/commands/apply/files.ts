/** Finds, decodes and parses the input files of `apply`. */

import { isUtf8 } from 'node:buffer';
import { createReadStream, existsSync, readdirSync, readFileSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, relative, sep } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { isDeepStrictEqual } from 'node:util';
import {
  emptyInput,
  FLAGS_HINT,
  formatOfName,
  type Input,
  type KeyInput,
  MAX_ENTRIES,
  MAX_INPUT_BYTES,
  mergeInputs,
  STDIN_NAME,
  TOO_LARGE,
  TOO_MANY,
} from '../../../../shared/apply/input.ts';
import { type InputFile, type ParsedFile, parseFiles } from '../../../../shared/apply/readers.ts';
import type { Registered } from '../../../../shared/apply/registered.ts';
import type { Table } from '../../../../shared/apply/tables/cells.ts';
import { layoutOf } from '../../../../shared/apply/tables/layout.ts';
import {
  columnKey,
  ROW_NUMBERS,
  selectedRows,
  type TableOptions,
} from '../../../../shared/apply/tables/options.ts';
import { messageOf } from '../../../../shared/errors.ts';
import { systemText } from '../../../../shared/formats/go-errors.ts';
import { shellWord } from '../../../../shared/formats/shell-word.ts';
import { type DecodeOptions, decodeLoosely, decodeText } from '../../../../shared/formats/text-encoding.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { type Download, type DownloadOptions, download, isUrl, PAGED } from './download.ts';
import { type RepeatedValue, withoutValues } from './request-values.ts';

export interface InputOptions extends TableOptions {
  /** Of the files without a byte order mark. Default: UTF-8. */
  readonly encoding?: string;
  readonly sheet?: string;
  /** Directories whose files are keys. */
  readonly trees?: readonly string[];
  /** Removes the final line break from the files of `trees` that have one line. */
  readonly trimsNewline?: boolean;
  /** A folder for all keys. */
  readonly prefix?: string;
  /** Accepts a directory that has files, but none to read. */
  readonly allowsEmpty?: boolean;
  /** Reads the path `-`. */
  readonly readStdin?: CliIo['readStdin'];
  /** For the paths that are URLs. */
  readonly request?: DownloadOptions;
  /** If given, files are read before and after this wait, and must not change. */
  readonly settle?: (() => Promise<void>) | undefined;
  /** The options outlive edits of the input, so what they name may be gone. */
  readonly isRecurring?: boolean;
  /** Called only if a file has rows. */
  readonly readRegistered?: () => Promise<Registered>;
}

export interface FileInput extends Input {
  /** One of the files is a `.env` or `.properties` file. */
  readonly hasSettings: boolean;
  /** The files and URLs that declare nothing. */
  readonly emptyFiles: readonly string[];
  /** By URL, what it declares. Empty unless the run has several sources. */
  readonly byUrl: ReadonlyMap<string, Input>;
  /** A URL whose response came from an origin that did not get its credentials. */
  readonly anonymous: Download | undefined;
  /** Values of the requests that messages about the input must not quote. */
  readonly repeated: readonly RepeatedValue[];
}

/** @throws Error if a file cannot be read or the input is too large */
export async function readInput(paths: readonly string[], options: InputOptions = {}): Promise<FileInput> {
  const { sheet = '', prefix = '' } = options;
  const own = emptyInput();
  const { files, keys, downloads } = await readSources(paths, options, own.warnings).catch(
    (error: NodeJS.ErrnoException) => {
      if (error.path === undefined) throw error;
      // A mistyped URL is taken for a path.
      const shown = error.path.replace(/^.*:.*@/s, '***@').replace(/\?.*/s, '?***');
      const reason =
        shown === error.path ? systemText(error) : 'no such file; a URL starts with http:// or https://';
      throw new Error(`open ${shown}: ${reason}`);
    },
  );
  const parsed = await parseFiles(files, sheet, Object.keys(options.columns ?? {}));
  if (parsed.reduce((sum, { entries }) => sum + entries, keys.length) > MAX_ENTRIES)
    throw new Error(TOO_MANY);
  const tables = parsed.flatMap(({ table }) => table ?? []);
  const inventories = parsed.flatMap(({ inventory }) => inventory ?? []);
  const lists = [...tables, ...inventories];
  own.warnings.push(...inventories.flatMap(unreadVariables));
  const forLabels = labelMappings(parsed, options);
  for (const { text, isHarmless } of [...unusedColumns(parsed, forLabels), ...unclearRows(lists, options)])
    (isHarmless && options.isRecurring ? own.warnings : own.problems).push(text);
  // The files' own problems are reported even if no agent responds.
  const registered = await (lists.length > 0 ? options.readRegistered?.() : undefined)?.catch(
    (error: unknown) => {
      own.problems.push(messageOf(error));
      return undefined;
    },
  );
  const inputs = parsed.map(({ entries, table, read }, at) => {
    const source = downloads.find(({ bytes }) => bytes === files[at]?.bytes);
    if (source && entries < source.minEntries)
      return { ...emptyInput(), problems: [`${source.name}: ${PAGED}`] };
    if (table === undefined) return read({ ...options, columns: forLabels, registered });
    if (table.sheets.length < 2 || sheet !== '') return read({ ...options, registered });
    const choices = table.sheets.map((name) => `-sheet ${shellWord(name)}`).join(' or ');
    return {
      ...emptyInput(),
      problems: [`${table.name}: other sheets have content too; ${FLAGS_HINT}${choices}`],
    };
  });
  const folder = prefix.replace(/[^/]$/, '$&/');
  const inFolder = (part: Input): Input => ({
    ...part,
    keys: part.keys.map((each) => ({ ...each, key: folder + each.key })),
  });
  const input = inFolder(mergeInputs([{ ...own, keys }, ...inputs]));
  const repeated = downloads.flatMap((each) => each.repeated);
  return {
    ...input,
    problems: withoutValues(input.problems, repeated),
    warnings: withoutValues(input.warnings, repeated),
    skipped: withoutValues(input.skipped, repeated),
    repeated,
    hasSettings: parsed.some(({ isSettings }) => isSettings),
    emptyFiles: files
      .filter((_, at) => inputs[at]?.services.length === 0 && inputs[at].keys.length === 0)
      .map(({ name }) => name),
    byUrl: new Map(
      inputs.flatMap((each, at) => {
        const name = files[at]?.name ?? '';
        return files.length > 1 && isUrl(name) ? [[name, inFolder(each)] as const] : [];
      }),
    ),
    anonymous: downloads.find(({ anonymousOrigin }) => anonymousOrigin !== undefined),
  };
}

function unreadVariables({ file }: Table): string[] {
  return ['host_vars', 'group_vars']
    .filter((name) => existsSync(join(dirname(file), name)))
    .map((name) => `${file}: ${name} is not read, so an ansible_host there has no effect`);
}

/** A flag that fits nothing in the input. */
interface UnusedFlag {
  readonly text: string;
  /** The input can be read as it is meant without it. */
  readonly isHarmless: boolean;
}

/** The mappings that name no column of a table. Only these apply to labels. */
function labelMappings(files: readonly ParsedFile[], options: TableOptions): Record<string, string> {
  const columns = Object.entries(options.columns ?? {});
  if (columns.length === 0) return {};
  const sections = files.flatMap(({ table, fixed }) =>
    table ? layoutOf(table, { ...options, ...fixed }).sections : [],
  );
  const known = new Set(
    sections.flatMap(({ headerRow, columns }) =>
      columns.flatMap(({ number, title }) => [`${number}`, `${headerRow}:${number}`, columnKey(title)]),
    ),
  );
  return Object.fromEntries(columns.filter(([title]) => !known.has(columnKey(title))));
}

/** A mistyped title would otherwise leave its column to `-other-columns`. */
function unusedColumns(files: readonly ParsedFile[], forLabels: Record<string, string>): UnusedFlag[] {
  if (files.every(({ entries }) => entries === 0)) return [];
  const known = new Set(files.flatMap(({ labels = [] }) => [...labels].map(columnKey)));
  return Object.entries(forLabels)
    .filter(([title]) => !known.has(columnKey(title)))
    .map(([title, field]) => ({
      text: `-column ${shellWord(title)}: no table has this column, and no target this label; use its title or its number from 1`,
      // Without one of these, rows would be read as other instances.
      isHarmless: !/^(name|id|address|port)$/.test(field),
    }));
}

/** A row number that is meant for one file must not drop an instance from another. */
function unclearRows(tables: readonly Table[], { skippedRows = [] }: TableOptions): UnusedFlag[] {
  return skippedRows.flatMap((selector) => {
    const [first, other] = tables.filter((table) => selectedRows(selector, table).length > 0);
    const start = `-skip-row ${shellWord(selector)}:`;
    if (first === undefined)
      return {
        text: `${start} no table has this row; use its number or the text of its first cell`,
        isHarmless: true,
      };
    if (other === undefined || !ROW_NUMBERS.test(selector)) return [];
    const example = shellWord(`${first.file}:${selector.replace(/.*:/, '')}`);
    return { text: `${start} several files have this row; name one, as in ${example}`, isHarmless: false };
  });
}

async function readSources(
  paths: readonly string[],
  options: InputOptions,
  warnings: string[],
): Promise<{ files: InputFile[]; keys: KeyInput[]; downloads: Download[] }> {
  const { encoding = '', settle } = options;
  const local = paths.filter((path) => !isUrl(path));
  const { files, keys, remainingBytes } = await readFiles(local, options, warnings);
  if (settle && files.length + keys.length > 0) {
    await settle();
    const later = await readFiles(local, options, []);
    const contents = (list: readonly InputFile[]) => list.map(({ name, bytes }) => [name, bytes]);
    if (!isDeepStrictEqual([contents(files), keys], [contents(later.files), later.keys]))
      throw new Error('the files changed while they were read');
  }
  const downloads: Download[] = [];
  for (const url of new Set(paths.filter(isUrl))) {
    const maxBytes = downloads.reduce((rest, { bytes }) => rest - bytes.length, remainingBytes);
    const next = await download(url, maxBytes, options.request);
    downloads.push(next);
    files.push({ ...next, text: () => decodeText(next.bytes, next.name, decodeOptions(encoding)) });
  }
  return { files, keys, downloads };
}

async function readFiles(
  paths: readonly string[],
  { encoding = '', trees = [], trimsNewline = false, allowsEmpty = false, readStdin }: InputOptions,
  warnings: string[],
): Promise<{ files: InputFile[]; keys: KeyInput[]; remainingBytes: number }> {
  const decoding = decodeOptions(encoding);
  const sources = paths
    .filter((path) => path !== '-')
    .map((path) => ({
      path,
      names: statSync(path).isDirectory() ? inputFilesIn(path, allowsEmpty, warnings) : [path],
    }));
  const leaves = trees.flatMap((root) => filesIn(root).map((path) => ({ root, path })));
  for (const tree of trees)
    if (!leaves.some(({ root }) => root === tree)) warnings.push(`${tree}: the directory has no files`);
  let remainingBytes = leaves.reduce((rest, { path }) => rest - statSync(path).size, MAX_INPUT_BYTES);
  if (remainingBytes < 0) throw new Error(`${trees.join(', ')}: ${TOO_LARGE}`);
  const files = new Map<string, InputFile>();
  if (readStdin && paths.includes('-')) {
    const bytes = await readStdin(remainingBytes);
    remainingBytes -= bytes.length;
    if (remainingBytes < 0) throw new Error(`${STDIN_NAME}: ${TOO_LARGE}`);
    files.set('-', { name: STDIN_NAME, bytes, text: () => decodeText(bytes, STDIN_NAME, decoding) });
  }
  const skipped = new Set<string>();
  for (const name of sources.flatMap(({ names }) => names)) {
    // The read itself is bounded, because a pipe has no size.
    const bytes = await buffer(createReadStream(name, { end: remainingBytes }));
    remainingBytes -= bytes.length;
    if (remainingBytes < 0) throw new Error(`${name}: ${TOO_LARGE}`);
    if (!paths.includes(name) && isAnsibleVariables(name, bytes)) {
      warnings.push(`Skipped ${name}: Ansible variables`);
      skipped.add(name);
      continue;
    }
    files.set(statSync(name).isFile() ? realpathSync(name) : name, {
      name,
      bytes,
      text: () => decodeText(bytes, name, decoding),
    });
  }
  const unread = sources.find(({ names }) => names.length > 0 && names.every((name) => skipped.has(name)));
  if (unread !== undefined && !allowsEmpty)
    throw new Error(
      `${unread.path} has no file to read, only Ansible variables. Name the inventory with -f.`,
    );
  const keys = leaves.map(({ root, path }) => ({
    location: path,
    key: relative(root, path).replaceAll(sep, '/'),
    value: trimsNewline ? withoutNewline(readFileSync(path)) : readFileSync(path),
    flags: 0,
  }));
  return { files: [...files.values()], keys, remainingBytes };
}

/** A file with a section of `apply` is read, because `-prune` would otherwise remove its entries. */
function isAnsibleVariables(path: string, bytes: Buffer): boolean {
  if (!/(^|[/\\])(group|host)_vars[/\\].*\.(ya?ml|json)$/.test(path)) return false;
  return !/(^|")(services?|keys)"?\s*:/im.test(decodeLoosely(bytes));
}

/** Binary files and text of several lines stay as they are. */
function withoutNewline(bytes: Buffer): Buffer {
  const isOneLine = isUtf8(bytes) && bytes.length > 0 && bytes.indexOf('\n') === bytes.length - 1;
  return isOneLine ? Buffer.from(bytes.toString().replace(/\r?\n$/, '')) : bytes;
}

/** Skips a workbook beside a CSV file of the same name, which is usually saved from it. */
function inputFilesIn(directory: string, allowsEmpty: boolean, warnings: string[]): string[] {
  const all = new Set(filesIn(directory));
  const files = [...all].filter((path) => {
    const isCopied = formatOfName(path) === 'xlsx' && all.has(path.replace(/\w+$/, 'csv'));
    const unread = /\.(ini|env|properties)$/i.test(path)
      ? 'read only if named with -f'
      : 'unsupported file type';
    const reason = isCopied ? 'its CSV file is read instead' : !formatOfName(path) && unread;
    if (reason) warnings.push(`Skipped ${path}: ${reason}`);
    return !reason;
  });
  if (all.size > 0 && files.length === 0 && !allowsEmpty)
    throw new Error(
      `${directory} has no .csv, .tsv, .xlsx, .json, .yaml, .yml or .hcl file. Name another file with -f, or store the files as keys with -tree.`,
    );
  if (all.size === 0) warnings.push(`${directory}: the directory has no files`);
  return files;
}

/** Follows symbolic links, except to an ancestor. Ignores hidden files and the `~$` lock files of Excel. */
function filesIn(root: string): string[] {
  const files: string[] = [];
  let directories = 0;
  const visit = (directory: string, ancestors: readonly string[]): void => {
    const real = realpathSync(directory);
    if (ancestors.includes(real)) return;
    if (++directories > MAX_ENTRIES) throw new Error(`${root}: ${TOO_MANY}`);
    const entries = readdirSync(directory, { withFileTypes: true }).filter(
      ({ name }) => !/^(\.|~\$)/.test(name),
    );
    for (const entry of entries.sort((a, b) => (a.name < b.name ? -1 : 1))) {
      const path = join(directory, entry.name);
      const type = entry.isSymbolicLink() ? statSync(path) : entry;
      if (type.isDirectory()) visit(path, [...ancestors, real]);
      else if (!type.isFile()) throw new Error(`${path} is not a regular file; move it out of ${root}`);
      else if (files.push(path) > MAX_ENTRIES) throw new Error(`${root}: ${TOO_MANY}`);
    }
  };
  visit(root, []);
  return files;
}

function decodeOptions(given: string): DecodeOptions {
  // Windows calls GBK by its code page, which is not a standard label.
  const encoding = given.replace(/^cp936$/i, 'gbk') || 'utf-8';
  const remedy =
    given === ''
      ? 'save the file as UTF-8, or name its encoding, as in -encoding=gbk or -encoding=windows-1252'
      : 'correct or remove -encoding';
  return { encoding, remedy };
}
