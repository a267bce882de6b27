/** `login`: exchanges a credential of another system for a token. */

import { chmod, rename, writeFile } from 'node:fs/promises';
import { withErrorPrefix } from '../../../shared/errors.ts';
import type { AclToken } from '../../../shared/model/acl.ts';
import { readNamedFile } from '../../../shared/node/text-file.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { clientCommand } from '../client-command.ts';
import { pairs, text } from '../command.ts';

const DEFAULT_LISTEN_ADDRESS = 'localhost:8550';

export const command = clientCommand({
  synopsis: 'Obtains a token from an auth method',
  usage: `Usage: proconsul login [options]

  Presents a bearer token, such as a JWT, to an auth method and saves the
  resulting ACL token in -token-sink-file. Run "proconsul logout" when you no
  longer need it.

      $ proconsul login -method=minikube -bearer-token-file=jwt -token-sink-file=token

  With -type=oidc, prints the identity provider's URL, opens it in a browser
  and waits up to ten minutes for you to sign in.

      $ proconsul login -type=oidc -method=sso -token-sink-file=token`,
  flags: {
    'bearer-token-file': text('Read the credential to present from this file.'),
    meta: pairs("Record key=value metadata in the token's description. Repeatable."),
    method: text('Auth method that verifies the credential.'),
    'oidc-callback-listen-addr': text(
      `With -type=oidc, the address to which the browser returns. Default ${DEFAULT_LISTEN_ADDRESS}.`,
    ),
    'token-sink-file': text('Write the secret of the new token to this file.'),
    type: text('Auth method type. Required only for oidc.'),
  },
  async run({ args, client, flags, io }) {
    if (args.length > 0) throw new Error('Should have no non-flag arguments.');
    const { 'bearer-token-file': file, 'token-sink-file': sink, meta, method } = flags;
    const isOidc = flags.type === 'oidc';
    const missing = (
      ['method', 'token-sink-file', ...(isOidc ? [] : (['bearer-token-file'] as const))] as const
    ).find((name) => flags[name] === '');
    if (missing !== undefined) throw new Error(`Missing required '-${missing}' flag`);
    const foreign = isOidc ? 'bearer-token-file' : 'oidc-callback-listen-addr';
    if (flags[foreign] !== '')
      throw new Error(`Cannot use '-${foreign}' ${isOidc ? 'with' : 'without'} '-type=oidc'`);
    const login = { AuthMethod: method, Meta: meta };
    const address = flags['oidc-callback-listen-addr'] || DEFAULT_LISTEN_ADDRESS;
    const token = isOidc
      ? (await import('./login-oidc.ts')).oidcLogin(client, io, login, address)
      : client.write<AclToken>('POST', '/v1/acl/login', {}, { ...login, BearerToken: bearerIn(file) });
    const { SecretID, User } = await withErrorPrefix('Error logging in', token);
    await withErrorPrefix('Error writing token to file sink', writeSecret(sink, SecretID));
    return User === undefined ? '' : printableLine(`Signed in as ${User}`);
  },
});

function bearerIn(file: string): string {
  const bearer = readNamedFile(file).trim();
  if (bearer === '') throw new Error(`No bearer token found in ${file}`);
  return bearer;
}

/** Writes atomically, with owner-only permissions. */
async function writeSecret(path: string, secret: string): Promise<void> {
  const unfinished = `${path}.tmp`;
  await writeFile(unfinished, secret, { mode: 0o600 });
  // The mode above applies only if the file is new.
  await chmod(unfinished, 0o600);
  await rename(unfinished, path);
}
