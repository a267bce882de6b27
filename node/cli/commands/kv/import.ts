/** `kv import`: imports the output of `kv export`. */

import { posix } from 'node:path';
import { messageOf, withErrorPrefix } from '../../../../shared/errors.ts';
import { withoutComments } from '../../../../shared/formats/json-file.ts';
import { listOf, type Static, struct, text, uint64 } from '../../../../shared/model/schema.ts';
import type { CliIo } from '../../../cli-runtime/io.ts';
import { printableLine } from '../../../cli-runtime/table.ts';
import { readJson } from '../../../lib/go-json.ts';
import { clientCommand } from '../../client-command.ts';
import { text as textFlag } from '../../command.ts';
import { parseJsonArgument, readJsonBatches } from '../../data-argument.ts';
import { decoded, readArgument, writeKey } from './put.ts';

export const command = clientCommand({
  synopsis: 'Loads the output of kv export',
  usage:
    'Usage: proconsul kv import [DATA]\n\n  Imports key-value pairs from the JSON that `kv export` prints. DATA is literal, @file, or - for standard input.',
  flags: { prefix: textFlag('Import the keys under this prefix.') },
  async run({ args: [data, ...more], client, flags: { prefix }, io }) {
    if (data === undefined) throw new Error('Error! Missing DATA argument');
    if (more.length > 0) throw new Error(`Error! Too many arguments (expected 1, got ${more.length + 1})`);
    for await (const { flags, key: given, value } of entriesOf(data, io)) {
      const key = prefix === '' ? given : posix.join(prefix, given);
      const bytes = decoded(value, `Error base 64 decoding value for key ${key}`);
      const written = writeKey(client, key, bytes, { flags });
      await withErrorPrefix(`Error! Failed writing data for key ${key}`, written);
      io.out(printableLine(`Imported: ${key}`));
    }
    return 0;
  },
});

/** Inserts the Go type names that appear in Consul's decoding errors. */
const GO_NAMES = [
  [/field \./, 'field Entry.'],
  [/type \[\]$/, 'type []*impexp.Entry'],
  [/type struct$/, 'type impexp.Entry'],
] as const;
const Entries = listOf(struct('', { key: text(), flags: uint64(), value: text('Base64.') }));

/** Validates all of the input before it yields the first entry. */
async function* entriesOf(argument: string, io: CliIo): AsyncGenerator<Static<typeof Entries>[number]> {
  const batches = await readArgument(readJsonBatches(argument, io));
  const parse = (read: () => string, i: number) => {
    const part = batches.length > 1 ? ` in part ${i + 1} of ${batches.length}` : '';
    return withErrorPrefix(`Cannot unmarshal data${part}`, parseEntries(read(), argument));
  };
  if (batches.length > 1) for (const [i, batch] of batches.entries()) await parse(batch, i);
  for (const [i, batch] of batches.entries()) yield* await parse(batch, i);
}

/** @throws Error with the message of Go's JSON decoder */
async function parseEntries(json: string, argument: string): Promise<Static<typeof Entries>> {
  parseJsonArgument(json, argument);
  try {
    return readJson(Buffer.from(withoutComments(json)), Entries, { isLenient: true });
  } catch (error) {
    throw new Error(GO_NAMES.reduce((message, [from, to]) => message.replace(from, to), messageOf(error)));
  }
}
