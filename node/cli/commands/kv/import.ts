/** `kv import`: imports the output of `kv export`. */

import { posix } from 'node:path';
import { batches } from '../../../../shared/catalog/transaction-batches.ts';
import { prefixPath } from '../../../../shared/client/kv.ts';
import { messageOf, withErrorPrefix } from '../../../../shared/errors.ts';
import { withoutComments } from '../../../../shared/formats/json-file.ts';
import { listOf, type Static, struct, text, uint64 } from '../../../../shared/model/schema.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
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
    for await (const part of partsOf(data, io)) {
      const entries = part.map((each) => ({
        ...each,
        key: prefix === '' ? each.key : posix.join(prefix, each.key),
      }));
      for (const batch of batches(entries, ({ key, value }) => key.length + value.length, MAX_OPERATIONS)) {
        const isWritten = batch.length > 1 && (await wroteTogether(client, batch));
        for (const { flags, key, value } of batch) {
          if (!isWritten) {
            const bytes = decoded(value, `Error base 64 decoding value for key ${key}`);
            await withErrorPrefix(
              `Error! Failed writing data for key ${key}`,
              writeKey(client, key, bytes, { flags }),
            );
          }
          io.out(printableLine(`Imported: ${key}`));
        }
      }
    }
    return 0;
  },
});

/** The limit of Consul before 1.14. */
const MAX_OPERATIONS = 64;

/** Uses one transaction. After any failure, single writes go as far as they can, and report it with its key. */
async function wroteTogether(client: ApiClient, entries: Static<typeof Entries>): Promise<boolean> {
  try {
    const operations = entries.map(({ flags, key, value }) => {
      // A transaction accepts keys that no URL can address.
      prefixPath(key);
      return {
        KV: {
          Verb: 'set',
          Key: key,
          Flags: flags,
          Value: Buffer.from(decoded(value, '')).toString('base64'),
        },
      };
    });
    await client.write('PUT', '/v1/txn', {}, operations);
    return true;
  } catch {
    return false;
  }
}

/** Inserts the Go type names that appear in Consul's decoding errors. */
const GO_NAMES = [
  [/field \./, 'field Entry.'],
  [/type \[\]$/, 'type []*impexp.Entry'],
  [/type struct$/, 'type impexp.Entry'],
] as const;
const Entries = listOf(struct('', { key: text(), flags: uint64(), value: text('Base64.') }));

/** Validates all of the input before it yields the first part. */
async function* partsOf(argument: string, io: CliIo): AsyncGenerator<Static<typeof Entries>> {
  const texts = await readArgument(readJsonBatches(argument, io));
  const parse = (read: () => string, i: number) => {
    const part = texts.length > 1 ? ` in part ${i + 1} of ${texts.length}` : '';
    return withErrorPrefix(`Cannot unmarshal data${part}`, parseEntries(read(), argument));
  };
  if (texts.length > 1) for (const [i, text] of texts.entries()) await parse(text, i);
  for (const [i, text] of texts.entries()) yield await parse(text, i);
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
