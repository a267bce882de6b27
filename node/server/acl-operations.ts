/**
 * ACL operations that need more than the state store: bootstrap with its reset file, auth methods and login.
 */

import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { type Env, randomUuid } from '../../shared/env.ts';
import { ConsulError, isOutOfDescriptors, permissionDenied, refused } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { type AclToken, MANAGEMENT_POLICY } from '../../shared/model/acl.ts';
import { decodeText } from '../../shared/node/text-file.ts';
import { newToken } from '../acl/new-token.ts';
import {
  aclAuthMethodSet,
  aclBootstrap,
  aclLogin,
  aclOidcAuthUrl,
  aclOidcCallback,
} from '../rpc/endpoints.ts';
import { bootstrapIndex, tokenByAccessor, tokenBySecret } from '../state/acl.ts';
import type { Tables } from '../state/tables.ts';
import { bootstrapped } from './commands/acl-commands.ts';
import { type Command, resultOf } from './commands/commands.ts';
import { operation, type ServerOperation } from './local-endpoints.ts';
import { Logins, storedMethod } from './logins/logins.ts';

export interface AclOperationsOptions {
  readonly datacenter: string;
  readonly primaryDatacenter: string;
  readonly dataDir: string | undefined;
  readonly env: Env;
  readonly log: Logger;
  readonly tables: () => Tables;
  readonly propose: (command: Command) => Promise<unknown>;
  /** Called with each token from a login. */
  readonly onIssued?: (token: AclToken) => void;
}

export function aclOperations(options: AclOperationsOptions): readonly ServerOperation[] {
  const logins = new Logins(options);
  return [
    operation(aclBootstrap, true, ({ secret }) => bootstrap(options, secret)),
    {
      ...operation(aclAuthMethodSet, true, ({ method }, _, commit) =>
        logins.setMethod(storedMethod(method, options), commit),
      ),
      takesKey: true,
    },
    // A login has no token, so only the digest of its credential identifies the caller.
    { ...operation(aclLogin, true, (args, _, commit) => logins.login(args, commit)), takesKey: true },
    {
      ...operation(aclOidcCallback, true, (args, _, commit) => logins.callback(args, commit)),
      takesKey: true,
    },
    operation(aclOidcAuthUrl, true, (args) => logins.authUrl(args)),
  ];
}

/** Write access to the leader's data directory authorizes another bootstrap. */
const RESET_FILE = 'acl-bootstrap-reset';
const UUID_LENGTH = 36;
const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

async function bootstrap(options: AclOperationsOptions, givenSecret: string): Promise<AclToken> {
  const { datacenter, dataDir, env, log, primaryDatacenter, propose, tables } = options;
  if (datacenter !== primaryDatacenter) throw new ConsulError('acl-disabled', 401, 'ACL support disabled');
  const done = bootstrapIndex(tables());
  const resetIndex = done === 0 ? 0 : await indexInFile(dataDir);
  if (done !== 0 && resetIndex === 0)
    throw permissionDenied(`ACL bootstrap no longer allowed (reset index: ${done})`);
  if (resetIndex !== done)
    throw refused(`Invalid bootstrap reset index (specified ${resetIndex}, reset index: ${done})`);
  // Delete the file first, so that it cannot authorize another bootstrap after a snapshot restore.
  if (dataDir !== undefined && resetIndex !== 0) await rm(join(dataDir, RESET_FILE), { force: true });
  const secret = givenSecret || randomUuid(env.random);
  if (secret.length !== UUID_LENGTH) throw refused('uuid string is wrong length');
  if (!UUID.test(secret)) throw refused('uuid is improperly formatted');
  if (tokenBySecret(tables(), secret) ?? tokenByAccessor(tables(), secret))
    throw refused('Provided token cannot be used because a token with that secret already exists.');
  const token = newToken(env, secret, 'Bootstrap Token (Global Management)', [MANAGEMENT_POLICY]);
  const made = resultOf(await propose(bootstrapped({ token, resetIndex })));
  log.info('ACL bootstrap completed');
  return made as AclToken;
}

/** Returns 0 if the file is missing or invalid. */
async function indexInFile(dataDir: string | undefined): Promise<number> {
  if (dataDir === undefined) return 0;
  try {
    const index = Number(decodeText(await readFile(join(dataDir, RESET_FILE)), RESET_FILE).trim());
    return Number.isSafeInteger(index) && index > 0 ? index : 0;
  } catch (error) {
    if (isOutOfDescriptors(error)) throw error;
    return 0;
  }
}
