/** `watch`: shows a view of the data once, or runs a command whenever it changes. */

import { renderJson } from '../../../../shared/json.ts';
import { clientCommand, ownNode } from '../../client-command.ts';
import { bool, list, text, UsageError, withErrorPrefix } from '../../command.ts';
import { stderrLog } from '../../stderr-log.ts';
import { watchPlan } from './plans.ts';
import { runHandler, watchResults } from './results.ts';

export const command = clientCommand({
  synopsis: 'Watch for changes in Consul',
  usage: `Usage: proconsul watch [options] [child...]

  Watches for changes in a given data view from Consul. If a child process is
  specified, it will be invoked with the latest results on changes. Otherwise,
  the latest values are dumped to stdout and the watch terminates.

  The child gets the result as JSON on its standard input and the index of
  the change in the environment variable CONSUL_INDEX. The watch ends when a
  child fails.

      $ proconsul watch -type=key -key=app/config ./reload.sh
      $ proconsul watch -type=service -service=web -passingonly=true`,
  flags: {
    filter: text('Filter expression to use with the request.'),
    key: text('Key to watch. Only for the type key.'),
    name: text('Name of the event to watch. Only for the type event.'),
    passingonly: text('Whether only passing instances are shown (true or false). Only for the type service.'),
    prefix: text('Key prefix to watch. Only for the type keyprefix.'),
    service: text('Service to watch. Required for the type service, optional for the type checks.'),
    shell: bool('Use a shell to run the child. The default; -shell=false runs it directly.', true),
    state: text('State of the checks to watch. Only for the type checks.'),
    tag: list('Tag of the instances to watch. If repeated, all tags must match. Only for the type service.'),
    type: text('Type to watch: key, keyprefix, services, nodes, service, checks or event.'),
  },
  async run({ args, client, flags: { shell, type, ...parameters }, io }) {
    if (type === '') throw new UsageError('Watch type must be specified');
    const plan = watchPlan(type, parameters);
    await ownNode(client);
    for await (const result of watchResults(client, plan, io, stderrLog('watch.watch', io))) {
      if (args.length === 0) return renderJson(result.value, true);
      const run = runHandler(result, { words: args, isShell: shell }, io);
      const failure = await withErrorPrefix('Error starting handler', run);
      // A child terminated by an interrupt is not a failure.
      if (failure !== undefined && !io.interrupted.aborted)
        throw new Error(`Error executing handler: ${failure}`);
    }
    return 0;
  },
});
