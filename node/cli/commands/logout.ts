/** `logout`: destroys a token created by `login`. */

import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: 'Destroy a Consul token created with login',
  usage: `Usage: proconsul logout [options]

  The logout command will destroy the provided token if it was created from
  "proconsul login".`,
  failure: 'Error destroying token',
  async run({ args, client }) {
    if (args.length > 0) throw new Error('Should have no non-flag arguments.');
    await client.write('POST', '/v1/acl/logout');
    return '';
  },
});
