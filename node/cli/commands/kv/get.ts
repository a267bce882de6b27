/** `kv get`: one value, a subtree, or key names. */

import type { KvEntry } from '../../../../shared/model/kv.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { printable, printableLine } from '../../../cli-runtime/table.ts';
import { clientCommand } from '../../client-command.ts';
import { bool, text } from '../../command.ts';
import { listInBatches } from './listing.ts';

interface EntryStyle {
  readonly base64: boolean;
  readonly detailed: boolean;
}

export const command = clientCommand({
  synopsis: 'Reads a key or a prefix',
  usage:
    'Usage: proconsul kv get [options] [KEY_OR_PREFIX]\n\n  Prints one value, or a whole prefix with -recurse or -keys.',
  flags: {
    base64: bool('Print values in base64.'),
    detailed: bool('Also print the indexes, flags and session.'),
    keys: bool('List only the keys under the prefix; with -recurse those of all levels.'),
    recurse: bool('Retrieve all entries under the prefix.'),
    separator: text('Separator between path segments for -keys. Default "/".', '/'),
  },
  maxArgs: 1,
  failure: 'Error querying Consul agent',
  async run({ args, client, flags, io }) {
    const key = (args[0] ?? '').replace(/^\//, '');
    if (flags.keys) {
      const query = { keys: true, separator: flags.recurse ? '' : flags.separator };
      for (const names of await listInBatches<string>(client, key, query)) {
        io.out(names.map((name) => printableLine(name)).join(''));
        await io.flush?.();
      }
      return 0;
    }
    if (flags.recurse) {
      let count = 0;
      for (const batch of await listInBatches(client, key)) {
        for (const entry of batch) {
          if (!flags.detailed) io.out(`${printable(entry.Key)}:`);
          else if (count++ > 0) io.out('\n');
          print(entry, flags, io);
        }
        await io.flush?.();
      }
      return 0;
    }
    if (key === '') throw new Error('Error! Missing KEY argument');
    const entry = await client.kv.get(key);
    if (entry === undefined) throw new Error(`Error! No key exists at: ${key}`);
    print(entry, flags, io);
    return 0;
  },
});

/** Writes raw bytes so that binary values are not corrupted. */
function print(entry: KvEntry, { base64, detailed }: EntryStyle, io: CliIo): void {
  if (detailed) {
    const { CreateIndex, Flags, Key, LockIndex, ModifyIndex, Session = '-' } = entry;
    const rows = Object.entries({ CreateIndex, Flags, Key, LockIndex, ModifyIndex, Session, Value: '' });
    const text = rows.map(([name, value]) => printable(`${name.padEnd(17)}${value}`)).join('\n');
    io.out(entry.Value ? text : text.trimEnd());
  }
  const value = entry.Value ?? '';
  io.out(base64 ? value : Buffer.from(value, 'base64'));
  io.out('\n');
}
