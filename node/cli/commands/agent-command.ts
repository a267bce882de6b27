/** The help and flags of `agent`. The implementation is imported lazily because it is most of the program. */

import { AGENT_FLAGS } from '../../config/load.ts';
import type { Command } from '../command.ts';

export const command: Command = {
  kind: 'command',
  synopsis: 'Runs a server or client agent',
  usage: `Usage: proconsul agent [options]

  Runs this machine's agent in the foreground. The agent serves the HTTP API
  and DNS and runs health checks. With -server, it also stores the cluster
  state.

      $ proconsul agent -dev
      $ proconsul agent -server -bootstrap-expect=3 -data-dir=/var/lib/proconsul -retry-join=10.0.0.1`,
  flags: AGENT_FLAGS,
  run: async (flags, io) => (await import('./agent.ts')).runAgent(flags, io),
};
