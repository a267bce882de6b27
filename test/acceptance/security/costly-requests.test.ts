/**
 * No valid request ends a process or blocks its event loop. `npm run fuzz -- --costly` tries every field.
 *
 * @module-tag default-tier
 * @module-tag starts-first
 */

import { expect, test } from 'vitest';
import { sendCostlyRequests } from '../../fuzz/costly/run.ts';
import { SEED } from '../../seed.ts';
import { TIER } from '../../tier.ts';

/** The operations whose requests are sent, but refused, because they need what the filled cluster lacks. */
const REFUSED = {
  'an identity provider': ['aclOidcAuthUrl', 'aclOidcCallback', 'ACL.OIDCAuthURL', 'ACL.OIDCCallback'],
  'a token from a login': ['aclLogout', 'ACL.Logout'],
  'ACLs without a management token': ['aclBootstrap', 'ACL.BootstrapTokens'],
  'a certificate authority for agents': ['AutoEncrypt.Sign'],
  'a service mesh': ['meshChain', 'meshCompileChain'],
  'an archive, as which the final restart restores the filled state': [
    'snapshotRestore',
    'snapshotRestoreExact',
  ],
  'a tree that is small enough to return without streaming': ['KVS.List'],
  'other headers': ['dnsQueryPost', 'internalMux'],
};

test('a filled cluster with the heap of 512 MiB containers survives them', {
  timeout: 3_000_000,
}, async () => {
  const { problems, refused } = await sendCostlyRequests({
    seed: SEED,
    ...(TIER === 'all' ? { casesPerOperation: 5 } : { casesPerOperation: 1, grownShare: 0.2 }),
  });
  expect(problems).toEqual([]);
  expect(refused.toSorted()).toEqual(Object.values(REFUSED).flat().sort());
});
