/** `reload`: makes the agent reload its configuration files. */

import { RESTART_HEADER } from '../../../shared/http/restart-header.ts';
import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: "Reloads an agent's configuration",
  usage:
    'Usage: proconsul reload\n\n  Makes the agent read its config files again, as SIGHUP does. Warns about\n  changed settings that need a restart.',
  isLocal: true,
  failure: 'Error reloading',
  async run({ client, io }) {
    const { headers } = await client.send({ method: 'PUT', path: '/v1/agent/reload' });
    const keys = headers.get(RESTART_HEADER.toLowerCase());
    if (keys !== null) io.err(`Warning: these changed settings take effect only after a restart: ${keys}\n`);
    return 'Configuration reload triggered\n';
  },
});
