/** `login`: exchanges a credential of another system for a token. */

import { chmod, rename, writeFile } from 'node:fs/promises';
import { clientCommand } from '../client-command.ts';
import { pairs, text, withErrorPrefix } from '../command.ts';
import { readNamedFile } from '../data-argument.ts';

export const command = clientCommand({
  synopsis: 'Login to Consul using an auth method',
  usage: `Usage: proconsul login [options]

  The login command will exchange the provided third party credentials with
  the requested auth method for a newly minted Consul ACL token. The
  companion command "proconsul logout" should be used to destroy any tokens
  created this way to avoid a resource leak.

      $ proconsul login -method=minikube -bearer-token-file=jwt -token-sink-file=token`,
  flags: {
    'bearer-token-file': text(
      'Path to a file containing a secret bearer token to use with this auth method.',
    ),
    meta: pairs('Metadata to set on the token, formatted as key=value. Can be specified multiple times.'),
    method: text('Name of the auth method to login to.'),
    'token-sink-file': text('The most recent token secret is kept in this file.'),
    type: text('Type of the auth method. Only types with a bearer token.'),
  },
  async run({ args, client, flags }) {
    if (args.length > 0) throw new Error('Should have no non-flag arguments.');
    const missing = (['method', 'token-sink-file', 'bearer-token-file'] as const).find(
      (name) => flags[name] === '',
    );
    if (missing !== undefined) throw new Error(`Missing required '-${missing}' flag`);
    const { 'bearer-token-file': file, 'token-sink-file': sink, meta, method } = flags;
    const bearer = readNamedFile(file);
    if (bearer.trim() === '') throw new Error(`No bearer token found in ${file}`);
    const body = { AuthMethod: method, BearerToken: bearer.trim(), Meta: meta };
    const token = client.write<{ SecretID: string }>('POST', '/v1/acl/login', {}, body);
    const { SecretID } = await withErrorPrefix('Error logging in', token);
    await withErrorPrefix('Error writing token to file sink', writeSecret(sink, SecretID));
    return '';
  },
});

/** Writes atomically, with owner-only permissions. */
async function writeSecret(path: string, secret: string): Promise<void> {
  const unfinished = `${path}.tmp`;
  await writeFile(unfinished, secret, { mode: 0o600 });
  // The mode above applies only if the file is new.
  await chmod(unfinished, 0o600);
  await rename(unfinished, path);
}
