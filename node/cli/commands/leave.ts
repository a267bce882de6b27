/** `leave`: makes the agent leave the cluster gracefully and shut down. */

import { clientCommand } from '../client-command.ts';
import type { Command } from '../command.ts';
import { helpOf } from '../help.ts';

export const command: Command = clientCommand({
  synopsis: 'Gracefully leaves the Consul cluster and shuts down',
  usage:
    'Usage: proconsul leave [options]\n\n  Causes the agent to gracefully leave the cluster and shut down.',
  isLocal: true,
  failure: 'Error leaving',
  async run({ args, client, io }) {
    if (args.length > 0) {
      io.out(await helpOf(command));
      throw new Error(`Error found unexpected args: [${args.join(' ')}]`);
    }
    await client.write('PUT', '/v1/agent/leave');
    return 'Graceful leave complete\n';
  },
});
