/** `watch`: shows a view of the data once, or runs a command whenever it changes. */

import { withErrorPrefix } from '../../../../shared/errors.ts';
import { renderJson } from '../../../../shared/formats/json.ts';
import { stderrLog } from '../../../cli-runtime/stderr-log.ts';
import { clientCommand, ownNode } from '../../client-command.ts';
import { bool, list, text, UsageError } from '../../command.ts';
import { watchPlan } from './plans.ts';
import { runHandler, watchResults } from './results.ts';

export const command = clientCommand({
  synopsis: 'Runs a command whenever a query result changes',
  usage: `Usage: proconsul watch [options] [child...]

  Follows the query selected by -type and runs the child command for each new
  result. Without a child, prints the current result once and exits.

  The child gets the result as JSON on its standard input and the index of
  the change in the environment variable CONSUL_INDEX. The watch ends when a
  child fails.

      $ proconsul watch -type=key -key=app/config ./reload.sh
      $ proconsul watch -type=service -service=web -passingonly=true`,
  flags: {
    filter: text('Include only results that match this filter expression.'),
    key: text('With -type=key, the key to follow.'),
    name: text('With -type=event, the event name to follow.'),
    passingonly: text('Whether only passing instances are shown (true or false). Only for the type service.'),
    prefix: text('With -type=keyprefix, the prefix to follow.'),
    service: text('Service name. -type=service requires it, and -type=checks accepts it.'),
    shell: bool('Pass the command to a shell. The default; -shell=false runs it directly.', true),
    state: text('State of the checks to watch. Only for the type checks.'),
    tag: list('Tag of the instances to watch. If repeated, all tags must match. Only for the type service.'),
    type: text('Type to watch: key, keyprefix, services, nodes, service, checks or event.'),
  },
  async run({ args, client, flags: { shell, type, ...parameters }, io }) {
    if (type === '') throw new UsageError('Watch type must be specified');
    const plan = watchPlan(type, parameters);
    await ownNode(client);
    const log = stderrLog('watch.watch', io);
    for await (const result of watchResults(client, plan, io, log)) {
      if (args.length === 0) return renderJson(result.value, true);
      const run = runHandler(result, { words: args, isShell: shell }, io, log);
      const failure = await withErrorPrefix('Error starting handler', run);
      // A child terminated by an interrupt is not a failure.
      if (failure !== undefined && !io.interrupted.aborted)
        throw new Error(`Error executing handler: ${failure}`);
    }
    return 0;
  },
});
