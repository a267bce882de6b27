/** Process entry for `proconsul/testing`: the `agent` command alone, which loads faster than the whole CLI. */

import { keepDefaultFlags } from '../../shared/node/v8-tuning.ts';
import { runProcess } from './run-process.ts';

keepDefaultFlags();
runProcess({
  kind: 'group',
  synopsis: 'The agent of proconsul/testing',
  usage: 'Usage: proconsul agent [options]',
  commands: { agent: () => import('./commands/agent-command.ts') },
});
