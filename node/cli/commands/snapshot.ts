/** `snapshot`: saves, restores and inspects the servers' state. */

import { open, rename, rm, stat, writeFile } from 'node:fs/promises';
import { join, parse } from 'node:path';
import type { Readable } from 'node:stream';
import { messageOf, withErrorPrefix } from '../../../shared/errors.ts';
import { systemText } from '../../../shared/formats/go-errors.ts';
import { WARNING_HEADER } from '../../../shared/http/warning-header.ts';
import { absenceOf, namingAbsence } from '../../../shared/model/api/support.ts';
import { verifySnapshot } from '../../agent/offline/snapshot-source.ts';
import { type ApiClient, readChunks } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import { table } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { bool, type CommandGroup, command as defineCommand, text } from '../command.ts';
import { readData } from '../data-argument.ts';
import { fileOf, command as inspect, sourceOf } from './snapshot-inspect.ts';

const STANDARD_OUTPUT = ['-', '/dev/stdout'];

const save = clientCommand({
  synopsis: 'Writes the cluster state to a file',
  usage: `Usage: proconsul snapshot save [options] FILE

  Downloads a consistent copy of the cluster state, verifies it and writes it
  to FILE. The file contains ACL tokens and KV data, so keep it private.
  The FILE "-" is standard output.

  With ACLs, use a management token.

      $ proconsul snapshot save backup.snap

  Without a leader, -stale lets any server supply its own copy, which may lack
  the latest writes:

      $ proconsul snapshot save -stale backup.snap`,
  flags: {
    'append-filename': text(
      'Comma-separated fields to append to the file name, in this order: version, dc, node, status.',
    ),
  },
  maxArgs: 1,
  async run({ args, client, flags, io }) {
    const requested = flags['append-filename'].split(',').filter((part) => part !== '');
    if (await isStream(fileOf(args))) {
      if (requested.length > 0) throw new Error('-append-filename needs the name of a regular file');
      // Only the reader knows whether it has saved it.
      io.err(`Verified snapshot to index ${await saveToStream(fileOf(args), client, io)}\n`);
      return 0;
    }
    const file = requested.length === 0 ? fileOf(args) : await describedName(fileOf(args), requested, client);
    const unverified = `${file}.unverified`;
    try {
      return `Saved and verified snapshot to index ${await saveTo(file, unverified, client)}\n`;
    } catch (error) {
      await rm(unverified, { force: true });
      throw error;
    }
  },
});

const restore = clientCommand({
  synopsis: 'Replaces the cluster state with a snapshot',
  usage: `Usage: proconsul snapshot restore [options] FILE

  Replaces the whole cluster state with the contents of FILE, or of standard
  input if FILE is "-".

  Writes made since the snapshot was taken are lost, including new tokens.
  Save a snapshot of the current state first if you may need it.

  With ACLs, use a management token.

      $ proconsul snapshot restore backup.snap`,
  flags: {
    exact: bool('Also discard the floating services that a cluster keeps after it has replaced a lost one.'),
  },
  maxArgs: 1,
  failure: 'Error restoring snapshot',
  async run({ args, client, flags, io }) {
    const path = fileOf(args);
    const body = await (path === '-' ? readData(path, io) : openArchive(path));
    const response = await (flags.exact
      ? client.open({ method: 'PUT', path: '/v1/snapshot/exact', body }).catch(explainUnsupported)
      : client.open({ method: 'PUT', path: '/v1/snapshot', body }));
    for (const warning of response.headersDistinct[WARNING_HEADER.toLowerCase()] ?? [])
      io.err(`Warning: ${warning}\n`);
    return 'Restored snapshot\n';
  },
});

const verify = defineCommand({
  synopsis: 'Checks that a snapshot file can be restored',
  usage: `Usage: proconsul snapshot verify FILE

  Restores a snapshot file in memory, as a server would, and summarizes its
  contents. Works offline and changes nothing. The FILE "-" is standard input.

      $ proconsul snapshot verify backup.snap`,
  maxArgs: 1,
  async run({ args, io }) {
    const path = fileOf(args);
    const { dryRunRestore: rehearseRestore } = await import('../../agent/offline/snapshot-file.ts');
    const source = await sourceOf(path, io);
    const { counts, meta } = await withErrorPrefix('Error verifying snapshot', rehearseRestore(source));
    const rows = Object.entries(counts).map(([what, count]) => [what, String(count)]);
    return `${path === '-' ? 'The snapshot' : path} can be restored, to index ${meta.Index}\n\n${table(['Type', 'Count'], ...rows)}`;
  },
});

export const command: CommandGroup = {
  kind: 'group',
  synopsis: 'Backs up and restores the cluster state',
  usage: `Usage: proconsul snapshot <subcommand> [options] [args]

  A snapshot is a backup of everything that the servers replicate, taken at
  one Raft index.`,
  commands: { inspect, restore, save, verify },
};

/** `backup.snap` → `backup-1.16.4-dc1-n1-leader.snap` */
async function describedName(file: string, requested: readonly string[], client: ApiClient): Promise<string> {
  type Self = {
    Config: { Version: string; Datacenter: string; NodeName: string };
    Stats: { consul?: { leader?: string } };
  };
  const { Config, Stats } = await withErrorPrefix(
    'Error saving snapshot',
    client.get<Self>('/v1/agent/self'),
  );
  const parts: Readonly<Record<string, string>> = {
    version: Config.Version,
    dc: Config.Datacenter,
    node: Config.NodeName,
    status: Stats.consul?.leader === 'true' ? 'leader' : 'follower',
  };
  const unknown = requested.find((part) => !Object.hasOwn(parts, part));
  if (unknown !== undefined) throw new Error(`Unknown part of a file name: ${unknown}`);
  const described = Object.entries(parts).flatMap(([part, value]) =>
    requested.includes(part) ? [`-${value}`] : [],
  );
  const { dir, ext, name } = parse(file);
  return join(dir, `${name}${described.join('')}${ext}`);
}

async function openArchive(path: string): Promise<Readable> {
  const file = await open(path).catch((error: unknown) => {
    throw new Error(`Error opening snapshot file: open ${path}: ${systemText(error)}`);
  });
  return file.createReadStream();
}

/** A rename would replace a pipe or device instead of writing to it. */
async function isStream(file: string): Promise<boolean> {
  if (STANDARD_OUTPUT.includes(file)) return true;
  // The attempt to write reports any other error than a missing file.
  const found = await stat(file).catch(() => undefined);
  return found !== undefined && (found.isFIFO() || found.isCharacterDevice());
}

/** Holds the archive in memory, so that the reader gets no unverified byte. @returns the snapshot's index */
async function saveToStream(file: string, client: ApiClient, io: CliIo): Promise<number> {
  const isOutput = STANDARD_OUTPUT.includes(file);
  if (isOutput && io.isOutTerminal)
    throw new Error(
      'A terminal would damage the snapshot. Redirect the output, and pass -T to docker compose exec.',
    );
  const chunks: Buffer[] = [];
  const download = client
    .open({ method: 'GET', path: '/v1/snapshot' })
    .then((response) => readChunks(response, (chunk) => chunks.push(chunk)));
  await withErrorPrefix('Error saving snapshot', download);
  const { Index } = await withErrorPrefix('Error verifying snapshot', verifySnapshot(chunks));
  if (isOutput) for (const chunk of chunks) io.out(chunk);
  else await withErrorPrefix('Error writing snapshot', writeFile(file, chunks));
  await io.flush?.();
  return Index;
}

/** `file` appears only once it is complete, verified and synced. @returns the snapshot's index */
async function saveTo(file: string, unverified: string, client: ApiClient): Promise<string> {
  const opened = client.open({ method: 'GET', path: '/v1/snapshot' });
  const response = await withErrorPrefix('Error saving snapshot', opened);
  try {
    await withErrorPrefix('Error writing unverified snapshot file', write(response, unverified));
  } finally {
    // An unread response would keep the connection and the process alive.
    response.destroy();
  }
  const { Index } = await withErrorPrefix('Error verifying snapshot file', verifySnapshot(unverified));
  await rename(unverified, file).catch((error: unknown) => {
    const names = `${JSON.stringify(unverified)} to ${JSON.stringify(file)}`;
    throw new Error(`Error renaming ${names}: rename ${file}: ${systemText(error)}`);
  });
  return String(response.headers['x-consul-index'] || Index);
}

async function write(content: AsyncIterable<Uint8Array>, path: string): Promise<void> {
  const handle = await open(path, 'w', 0o600).catch((error: unknown) => {
    throw new Error(`open ${path}: ${systemText(error)}`);
  });
  try {
    await handle.writeFile(content);
    await handle.sync();
  } finally {
    await handle.close();
  }
}

/** Consul does not know the path. */
function explainUnsupported(error: unknown): never {
  if (absenceOf(error) !== undefined)
    throw new Error(`${messageOf(namingAbsence('-exact', error))} Nothing was restored`);
  throw error;
}
