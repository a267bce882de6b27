import { expect, test } from 'vitest';
import { newToken } from '../../acl/new-token.ts';
import { Harness } from '../testing/harness.ts';
import { bootstrapped } from '../writes/acl-commands.ts';
import { unknownToken } from './stored-tokens.ts';

test('a token is not denied before the first leader has stored the configured tokens', () => {
  const harness = new Harness();
  const results = () =>
    [true, false].map((isConfigured) => unknownToken(harness.store.tables, isConfigured).message);
  expect(results()).toEqual([
    'No cluster leader',
    'ACL system must be bootstrapped before making any requests that require authorization: ACL not found',
  ]);
  const token = newToken(harness.env, 'm', '', []);
  harness.apply(bootstrapped({ token, resetIndex: 0 }));
  expect(results()).toEqual(['ACL not found', 'ACL not found']);
});
