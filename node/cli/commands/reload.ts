/** `reload`: makes the agent reload its configuration files. */

import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: "Reloads an agent's configuration",
  usage: 'Usage: proconsul reload\n\n  Makes the agent read its config files again, as SIGHUP does.',
  isLocal: true,
  failure: 'Error reloading',
  async run({ client }) {
    await client.write('PUT', '/v1/agent/reload');
    return 'Configuration reload triggered\n';
  },
});
