/** `login`: exchanges a credential of another system for a token. */

import { chmod, rename, writeFile } from 'node:fs/promises';
import { clientCommand } from '../client-command.ts';
import { pairs, text, withErrorPrefix } from '../command.ts';
import { readNamedFile } from '../data-argument.ts';

export const command = clientCommand({
  synopsis: 'Obtains a token from an auth method',
  usage: `Usage: proconsul login [options]

  Presents a bearer token, such as a JWT, to an auth method and saves the
  resulting ACL token in -token-sink-file. Run "proconsul logout" when you no
  longer need it.

      $ proconsul login -method=minikube -bearer-token-file=jwt -token-sink-file=token`,
  flags: {
    'bearer-token-file': text('Read the credential to present from this file.'),
    meta: pairs("Record key=value metadata in the token's description. Repeatable."),
    method: text('Auth method that verifies the credential.'),
    'token-sink-file': text('Write the secret of the new token to this file.'),
    type: text('Auth method type. Only types that take a bearer token are supported.'),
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
