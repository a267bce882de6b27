/**
 * ACL initialization by a new leader in the primary datacenter: built-in policies, configured tokens and the
 * anonymous token.
 */

import { randomUuid } from '../../../shared/env.ts';
import { logRetried } from '../../../shared/failure-log.ts';
import { ANONYMOUS_ACCESSOR, ANONYMOUS_SECRET, MANAGEMENT_POLICY } from '../../../shared/model/acl.ts';
import { BUILT_IN_POLICIES } from '../../acl/built-in.ts';
import { policyHash } from '../../acl/content-hash.ts';
import { initialTokens } from '../../acl/initial-tokens.ts';
import { newToken } from '../../acl/new-token.ts';
import {
  bootstrapIndex,
  POLICIES,
  tokenByAccessor,
  tokenBySecret,
  withId,
  withName,
} from '../../state/acl.ts';
import {
  INITIAL_TOKEN_DESCRIPTION,
  isDeletedSecret,
  SCOPED_TOKEN_PREFIX,
} from '../../state/deleted-secrets.ts';
import { bootstrapped, setObjects } from '../commands/acl-commands.ts';
import { resultOf } from '../commands/commands.ts';
import type { LeaderContext } from './leader-context.ts';

/** Proposes nothing if everything exists. A failure is logged and left to the next leader. */
export async function initializeAcls(parts: LeaderContext): Promise<void> {
  const { acl, datacenter, log, primaryDatacenter } = parts;
  if (!acl.enabled || datacenter !== primaryDatacenter) return;
  log.info('initializing acls');
  try {
    await ensureBuiltInPolicies(parts);
    await makeScopedTokens(parts);
    await makeManagementToken(parts);
    await makeAnonymousToken(parts);
  } catch (error) {
    logRetried(log, 'failed to initialize ACLs', error);
  }
}

/** Updates the built-in rules while preserving names and descriptions set by operators. */
async function ensureBuiltInPolicies({ log, propose, tables }: LeaderContext): Promise<void> {
  for (const policy of BUILT_IN_POLICIES) {
    const stored = withId(tables(), POLICIES, policy.ID);
    if (stored?.Rules === policy.Rules) continue;
    const { Name, Description } = stored ?? policy;
    const updated = { ...policy, Name, Description };
    resultOf(await propose(setObjects('acl-policies', { ...updated, Hash: policyHash(updated) })));
    log.info(`Created ACL '${Name}' policy`);
  }
}

/**
 * Creates the initial agent, gateway and discovery tokens with their policies. Runs only before bootstrap,
 * which follows it, so tokens that an operator deletes later are not recreated.
 */
async function makeScopedTokens({
  agentTokens: { initial: tokens },
  env,
  log,
  propose,
  tables,
}: LeaderContext): Promise<void> {
  if (bootstrapIndex(tables()) !== 0) return;
  for (const { policy: initial, secret } of initialTokens(tokens)) {
    if (initial === undefined || tokenBySecret(tables(), secret) || isDeletedSecret(tables(), secret))
      continue;
    const { Name, Rules } = initial;
    const ID = withName(tables(), POLICIES, Name)?.ID ?? randomUuid(env.random);
    const policy = { ID, Name, Description: '', Rules };
    resultOf(await propose(setObjects('acl-policies', { ...policy, Hash: policyHash(policy) })));
    resultOf(
      await propose(setObjects('acl-tokens', newToken(env, secret, SCOPED_TOKEN_PREFIX + Name, [ID]))),
    );
    log.info('Created ACL token from configuration', { policy: Name });
  }
}

async function makeManagementToken({ agentTokens, env, log, propose, tables }: LeaderContext): Promise<void> {
  const secret = agentTokens.initial.initialManagement;
  if (secret === '' || tokenBySecret(tables(), secret) !== undefined) return;
  if (isDeletedSecret(tables(), secret)) {
    log.warn(
      'acl.tokens.initial_management names a deleted token: remove it, or set a new secret to create one',
    );
    return;
  }
  const token = newToken(env, secret, INITIAL_TOKEN_DESCRIPTION, [MANAGEMENT_POLICY]);
  const isFirst = bootstrapIndex(tables()) === 0;
  resultOf(await propose(isFirst ? bootstrapped({ token, resetIndex: 0 }) : setObjects('acl-tokens', token)));
  log.info('Bootstrapped ACL token from configuration', { description: token.Description });
}

async function makeAnonymousToken({ env, log, propose, tables }: LeaderContext): Promise<void> {
  if (tokenByAccessor(tables(), ANONYMOUS_ACCESSOR) !== undefined) return;
  const token = newToken(env, ANONYMOUS_SECRET, 'Anonymous Token', [], ANONYMOUS_ACCESSOR);
  resultOf(await propose(setObjects('acl-tokens', token)));
  log.info('Created ACL anonymous token from configuration');
}
