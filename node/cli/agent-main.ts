/** Process entry for `proconsul/testing`: the `agent` command alone, which loads faster than the whole CLI. */

import { runProcess } from './run-process.ts';

runProcess({
  kind: 'group',
  synopsis: 'The agent of proconsul/testing',
  usage: 'Usage: proconsul agent [options]',
  commands: { agent: () => import('./commands/agent-command.ts') },
});
