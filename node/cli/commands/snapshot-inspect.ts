/** `snapshot inspect`: verifies a snapshot file and summarizes its contents. */

import { messageOf } from '../../../shared/errors.ts';
import { systemText } from '../../../shared/formats/go-errors.ts';
import type { SnapshotContents } from '../../agent/offline/snapshot-file.ts';
import type { SnapshotSource } from '../../agent/offline/snapshot-source.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { spacedTable } from '../../cli-runtime/table.ts';
import { bool, command as defineCommand, int, text } from '../command.ts';
import { readData } from '../data-argument.ts';

/** Consul's record type names. Other tables are listed under their own names. */
const RECORDS: Readonly<Record<string, string>> = {
  nodes: 'Node',
  services: 'Service',
  checks: 'Check',
  kv: 'KVS',
  sessions: 'Session',
  tombstones: 'Tombstone',
  indexes: 'Index',
  autopilot: 'Autopilot',
  coordinates: 'CoordinateBatchUpdate',
  'config-entries': 'ConfigEntry',
  'prepared-queries': 'PreparedQuery',
  'acl-tokens': 'ACLToken',
  'acl-policies': 'ACLPolicy',
  'acl-roles': 'ACLRole',
  'acl-auth-methods': 'ACLAuthMethod',
  'acl-binding-rules': 'ACLBindingRule',
};

export const command = defineCommand({
  synopsis: 'Describes a snapshot file',
  usage: `Usage: proconsul snapshot inspect [options] FILE

  Verifies a snapshot file and prints its metadata and record sizes. The FILE
  "-" is standard input.

      $ proconsul snapshot inspect backup.snap`,
  flags: {
    format: text('Output format: "pretty" or "json".', 'pretty'),
    kvdepth: int('With -kvdetails: number of key path segments to group by. Default 2.', 2),
    kvdetails: bool('Also show KV space usage by key prefix.'),
    kvfilter: text('With -kvdetails: only keys with this prefix.'),
  },
  maxArgs: 1,
  async run({ args, flags, io }) {
    const path = fileOf(args);
    if (flags.format !== 'pretty' && flags.format !== 'json')
      throw new Error(`Error outputting enhanced snapshot data: Unknown format: ${flags.format}`);
    const { inspectSnapshot } = await import('../../agent/offline/snapshot-file.ts');
    const partOf = (key: string) =>
      flags.kvdetails && key.startsWith(flags.kvfilter)
        ? key.split('/').slice(0, flags.kvdepth).join('/')
        : undefined;
    const source = await sourceOf(path, io);
    const { isFromConsul, meta, problem, sums } = await inspectSnapshot(source, partOf).catch(
      (error: unknown) => {
        const isUnopened = error instanceof Error && 'syscall' in error && error.syscall === 'open';
        throw new Error(
          isUnopened
            ? `Error opening snapshot file: open ${path}: ${systemText(error)}`
            : `Error reading snapshot: ${messageOf(error)}`,
        );
      },
    );
    if (isFromConsul)
      io.err('HashiCorp Consul made this snapshot. `proconsul import FILE` lists what it contains.\n');
    else if (problem !== undefined) io.err(`The state in it cannot be read: ${problem}\n`);
    const { ID, Index, Size, Term, Version } = meta;
    const Meta = { ID, Size, Index, Term, Version };
    const tables = largestFirst(sums.tables, (name) => RECORDS[name] ?? name);
    const keys = largestFirst(sums.keys, (name) => name);
    if (flags.format === 'json') {
      const report = {
        Meta,
        Stats: tables,
        StatsKV: flags.kvdetails ? keys : null,
        TotalSize: totalOf(tables),
        TotalSizeKV: totalOf(keys),
      };
      return `${JSON.stringify(report, null, 3)}\n`;
    }
    const head = Object.entries(Meta).map(([name, value]) => ` ${name.padEnd(13)}${value}\n`);
    if (isFromConsul) return head.join('');
    const lists = [sizeTable('Type', tables), ...(flags.kvdetails ? [sizeTable('Key Name', keys)] : [])];
    return `${head.join('')}\n${lists.join('\n')}`;
  },
});

interface SizeOf {
  readonly Name: string;
  /** Bytes. */
  readonly Sum: number;
  readonly Count: number;
}

function largestFirst(sums: SnapshotContents['sums']['tables'], nameOf: (key: string) => string): SizeOf[] {
  return [...sums]
    .map(([key, { bytes, rows }]) => ({ Name: nameOf(key), Sum: bytes, Count: rows }))
    .sort((a, b) => b.Sum - a.Sum || (a.Name < b.Name ? -1 : 1));
}

function totalOf(sizes: readonly SizeOf[]): number {
  return sizes.reduce((sum, { Sum }) => sum + Sum, 0);
}

function sizeTable(title: string, sizes: readonly SizeOf[]): string {
  const rule = ['----', '----', '----'];
  const rows = sizes.map(({ Count, Name, Sum }) => [Name, String(Count), byteSize(Sum)]);
  const lines = spacedTable(6, [
    [title, 'Count', 'Size'],
    rule,
    ...rows,
    rule,
    ['Total', '', byteSize(totalOf(sizes))],
  ]);
  return lines.replace(/^/gm, ' ').slice(0, -1);
}

/** Formats with at most one decimal place: `423B`, `16.3KB`. */
function byteSize(bytes: number): string {
  const power = Math.min(3, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Number((bytes / 1024 ** power).toFixed(1))}${['B', 'KB', 'MB', 'GB'][power]}`;
}

export function fileOf([file]: readonly string[]): string {
  if (file === undefined) throw new Error('Missing FILE argument');
  return file;
}

export async function sourceOf(file: string, io: CliIo): Promise<SnapshotSource> {
  return file === '-' ? [await readData(file, io)] : file;
}
