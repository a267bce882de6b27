/** `kv export`: a subtree as JSON, for `kv import`. */

import { renderKvExport } from '../../../../shared/kv-export.ts';
import { clientCommand } from '../../client-command.ts';

export const command = clientCommand({
  synopsis: 'Prints the keys under a prefix as JSON',
  usage: 'Usage: proconsul kv export [KEY_OR_PREFIX]\n\n  Prints the keys and values under a prefix as JSON.',
  maxArgs: 1,
  failure: 'Error querying Consul agent',
  async run({ args, client }) {
    return renderKvExport(await client.kv.list((args[0] ?? '').replace(/^\//, '')));
  },
});
