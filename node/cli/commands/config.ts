/** `config`: manages centralized config entries. */

import { withErrorPrefix } from '../../../shared/errors.ts';
import { parseHcl } from '../../../shared/formats/hcl.ts';
import { renderJson } from '../../../shared/formats/json.ts';
import { isJsonObject } from '../../../shared/formats/json-file.ts';
import type { Tree } from '../../../shared/formats/tree.ts';
import { isTree } from '../../../shared/model/read-tree.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, type CommandGroup, text, uint } from '../command.ts';
import { parseJsonArgument, readText } from '../data-argument.ts';

/** The grammatical error matches Consul's message. */
const setupFailure = 'Error connect to Consul agent';
const KIND = { kind: text('Entry kind, such as service-defaults.') };
const KIND_AND_NAME = { ...KIND, name: text('Entry name.') };

const read = clientCommand({
  synopsis: 'Shows a config entry',
  usage: `Usage: proconsul config read [options] -kind <config kind> -name <config name>

  Prints one config entry as JSON. -kind and -name select it.

      $ proconsul config read -kind proxy-defaults -name global`,
  flags: KIND_AND_NAME,
  setupFailure,
  async run({ client, flags }) {
    const { label, path } = entryOf(flags);
    const entry = client.get<Readonly<Record<string, unknown>>>(path);
    const { Hash: _, ...shown } = await withErrorPrefix(`Error reading config entry ${label}`, entry);
    return renderJson(shown, true);
  },
});

const remove = clientCommand({
  synopsis: 'Removes a config entry',
  usage: `Usage: proconsul config delete [options] -kind <config kind> -name <config name>

  Removes one config entry.

      $ proconsul config delete -kind service-defaults -name web
      $ proconsul config delete -filename service-defaults.hcl`,
  flags: {
    ...KIND_AND_NAME,
    cas: bool("Delete only if the entry's ModifyIndex equals -modify-index."),
    filename: text('The file of the configuration entry, instead of -kind and -name.'),
    'modify-index': uint('Unsigned integer ModifyIndex of the entry, for -cas.'),
  },
  setupFailure,
  async run({ client, flags: { cas, filename, kind, name, 'modify-index': index }, io }) {
    if (filename === '' && kind === '') throw new Error('Must specify the -kind or -filename parameter');
    if (cas && BigInt(index) === 0n) throw new Error('Must specify a -modify-index greater than 0 with -cas');
    if (!cas && BigInt(index) !== 0n) throw new Error('Cannot specify -modify-index without -cas');
    const { label, path } = entryOf(
      filename === '' ? { kind, name } : (await entryOfFile(filename, io)).names,
    );
    const deleted = client.write('DELETE', path, { cas: cas ? index : undefined });
    if ((await withErrorPrefix(`Error deleting config entry ${label}`, deleted)) === false)
      throw new Error(`Config entry not deleted: ${label}`);
    return `Config entry deleted: ${label}\n`;
  },
});

const list = clientCommand({
  synopsis: 'Lists the entries of one kind',
  usage: `Usage: proconsul config list [options] -kind <config kind>

  Prints the names of the entries of one kind. Requires -kind.

      $ proconsul config list -kind service-defaults`,
  flags: { ...KIND, filter: text('Include only entries that match this filter expression.') },
  setupFailure,
  async run({ client, flags: { filter, kind } }) {
    const { path } = entryOf({ kind });
    const failure = `Error listing config entries for kind ${JSON.stringify(kind)}`;
    const entries = await withErrorPrefix(failure, client.get<{ Name: string }[] | null>(path, { filter }));
    return (entries ?? []).map(({ Name }) => printableLine(Name)).join('');
  },
});

const write = clientCommand({
  synopsis: 'Stores a config entry',
  usage: `Usage: proconsul config write [options] <configuration>

  Stores a config entry, replacing any with the same kind and name. Reads HCL
  or JSON from the named file, or from standard input for '-'.

      $ proconsul config write web.service-defaults.hcl
      $ proconsul config write -`,
  flags: {
    cas: bool("Write only if the entry's ModifyIndex equals -modify-index."),
    'modify-index': uint('Unsigned integer ModifyIndex of the entry, for -cas. 0 creates only.'),
  },
  setupFailure,
  async run({ args: [file, ...more], client, flags: { cas, 'modify-index': index }, io }) {
    if (file === undefined || more.length > 0)
      throw new Error('Must provide exactly one positional argument to specify the config entry to write');
    const { names, tree } = await entryOfFile(file, io);
    const label = `${names.kind}/${names.name}`;
    const written = client.write('PUT', '/v1/config', { cas: cas ? index : undefined }, tree);
    if (!(await withErrorPrefix(`Error writing config entry ${label}`, written)))
      throw new Error(`Config entry not updated: ${label}`);
    return `Config entry written: ${label}\n`;
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Manages config entries',
  usage: `Usage: proconsul config <subcommand> [options] [args]

  Config entries are documents that the servers store by kind and name.`,
  commands: { delete: remove, list, read, write },
};

/** @throws Error when a flag is empty */
function entryOf(flags: Readonly<Record<string, string>>): { readonly label: string; readonly path: string } {
  for (const [name, value] of Object.entries(flags))
    if (value === '') throw new Error(`Must specify the -${name} parameter`);
  const parts = Object.values(flags);
  return { label: parts.join('/'), path: `/v1/config/${parts.map(encodeURIComponent).join('/')}` };
}

interface EntryOfFile {
  readonly names: { readonly kind: string; readonly name: string };
  readonly tree: Tree;
}

/** @param file `-` for standard input */
async function entryOfFile(file: string, io: CliIo): Promise<EntryOfFile> {
  const argument = file === '-' ? file : `@${file}`;
  const content = await withErrorPrefix('Failed to load data', readText(argument, io));
  return withErrorPrefix('Failed to decode config entry input', parseEntry(content, argument));
}

/** Extracts the kind and name. The servers validate the other fields. @throws Error */
async function parseEntry(text: string, argument: string): Promise<EntryOfFile> {
  const tree = isJsonObject(text) ? parseJsonArgument(text, argument) : parseHcl(text);
  if (!isTree(tree)) throw new Error('the entry must be an object');
  const kind = tree.Kind ?? tree.kind;
  const name = tree.Name ?? tree.name;
  if (typeof kind !== 'string' || kind === '')
    throw new Error('Payload does not contain a kind/Kind key at the top level');
  return { names: { kind, name: typeof name === 'string' ? name : '' }, tree };
}
