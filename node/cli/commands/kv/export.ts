/** `kv export`: a subtree as JSON, for `kv import`. */

import { renderJson } from '../../../../shared/json.ts';
import { clientCommand } from '../../client-command.ts';

export const command = clientCommand({
  synopsis: 'Prints the keys under a prefix as JSON',
  usage: 'Usage: proconsul kv export [KEY_OR_PREFIX]\n\n  Prints the keys and values under a prefix as JSON.',
  maxArgs: 1,
  failure: 'Error querying Consul agent',
  async run({ args, client }) {
    const entries = await client.kv.list((args[0] ?? '').replace(/^\//, ''));
    const items = entries.map(({ Flags, Key, Value }) => ({ key: Key, flags: Flags, value: Value ?? '' }));
    return renderJson(items, true).replace(/^ +/gm, (indent) => '\t'.repeat(indent.length / 4));
  },
});
