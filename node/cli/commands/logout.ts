/** `logout`: destroys a token created by `login`. */

import { clientCommand } from '../client-command.ts';

export const command = clientCommand({
  synopsis: 'Revokes a token obtained by login',
  usage: `Usage: proconsul logout [options]

  Deletes the token that authenticates this request. Only tokens issued by
  "proconsul login" qualify.`,
  failure: 'Error destroying token',
  async run({ args, client }) {
    if (args.length > 0) throw new Error('Should have no non-flag arguments.');
    await client.write('POST', '/v1/acl/logout');
    return '';
  },
});
