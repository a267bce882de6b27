/** `join`: joins the agent to a gossip pool through existing members. */

import { messageOf } from '../../../shared/errors.ts';
import { clientCommand } from '../client-command.ts';
import { bool, UsageError } from '../command.ts';

export const command = clientCommand({
  synopsis: 'Joins the agent to a cluster',
  usage:
    'Usage: proconsul join [options] address ...\n\n  Connects the agent to a cluster. One reachable member address is enough.',
  isLocal: true,
  flags: { wan: bool('Joins the WAN pool instead of the LAN pool.') },
  async run({ args, client, flags: { wan }, io }) {
    if (args.length === 0) throw new UsageError('At least one address to join must be specified.');
    let joined = 0;
    for (const address of args) {
      try {
        await client.write('PUT', `/v1/agent/join/${encodeURIComponent(address)}`, { wan: wan && '1' });
        joined++;
      } catch (error) {
        io.err(`Error joining address '${address}': ${messageOf(error)}\n`);
      }
    }
    if (joined === 0) throw new Error('Failed to join any nodes.');
    return `Successfully joined cluster by contacting ${joined} nodes.\n`;
  },
});
