/** `leave`: makes the agent leave the cluster gracefully and shut down. */

import { clientCommand } from '../client-command.ts';
import type { Command } from '../command.ts';
import { helpOf } from '../help.ts';

export const command: Command = clientCommand({
  synopsis: 'Removes the agent from the cluster and stops it',
  usage: `Usage: proconsul leave [options]

  Announces the departure, so that it is not seen as a failure, and stops the agent.

  A server refuses and keeps running if the others would lack a quorum. The
  command also fails if a server has stopped, but its removal is unconfirmed.`,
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
