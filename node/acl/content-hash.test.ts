import { expect, test } from 'vitest';
import { MANAGEMENT_POLICY } from '../../shared/model/acl.ts';
import { BUILT_IN_POLICIES } from './built-in.ts';
import { policyHash, tokenHash } from './content-hash.ts';

test("hashes match Consul's for the same content", () => {
  expect(BUILT_IN_POLICIES.map(policyHash)).toEqual([
    '+TzVGrd3uSVx3Bl8FV5O0BsKc1idAee6ZpEw9WDfaW8=',
    '4jtyawyzzig+Ys5HfPI91O3UHLHiXtPlNG7aHEmlesk=',
  ]);
  const Policies = [{ ID: MANAGEMENT_POLICY, Name: '' }];
  expect(tokenHash({ Description: 'Initial Management Token', Local: false, Policies })).toBe(
    'tqqwFU6g05D0TFVusPUxoli6BJKS+EV1CCZnyxmjZpQ=',
  );
});
