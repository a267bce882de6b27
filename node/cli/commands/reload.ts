/** `reload`: makes the agent reload its configuration files. */

import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: 'Triggers the agent to reload configuration files',
  usage: 'Usage: proconsul reload\n\n  Causes the agent to reload configurations.',
  isLocal: true,
  failure: 'Error reloading',
  async run({ client }) {
    await client.write('PUT', '/v1/agent/reload');
    return 'Configuration reload triggered\n';
  },
});
