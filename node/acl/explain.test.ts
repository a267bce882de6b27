import { expect, test } from 'vitest';
import { createAuthorizer } from './authorizer.ts';
import { explainPermission, parsePermission } from './explain.ts';
import { parseRules } from './rules.ts';

const RULES = `
  key_prefix "app/" { policy = "write" }  key "app/secret" { policy = "read" }
  service "web" { policy = "read" }       node "n1" { policy = "deny" }
  operator = "read"                       keyring = "deny"`;
const caller = {
  accessor: 'a',
  authorizer: createAuthorizer([{ name: 'team', rules: parseRules(RULES) }], 'deny'),
};

/**
 * Each row has `Resource Access Segment` and the missing rule: '' if none, `-` if the deciding rule must be
 * removed.
 */
test.each([
  ['key write app/x', 'key_prefix "app/" { policy = "write" }', ''],
  ['key write app/secret', 'key "app/secret" { policy = "read" }', 'key "app/secret" { policy = "write" }'],
  ['key read other', '', 'key "other" { policy = "read" }'],
  ['key list other', '', 'key "other" { policy = "list" }'],
  ['key write-prefix app/', 'key "app/secret" { policy = "read" }', 'key "app/secret" { policy = "write" }'],
  ['key write-prefix b/', '', 'key_prefix "b/" { policy = "write" }'],
  ['service write web', 'service "web" { policy = "read" }', 'service "web" { policy = "write" }'],
  [
    'intention write web',
    'service "web" { policy = "read" }',
    'service "web" { policy = "read" intentions = "write" }',
  ],
  ['node read n1', 'node "n1" { policy = "deny" }', '-'],
  ['operator write', 'operator = "read"', 'operator = "write"'],
  ['mesh write', 'operator = "read"', 'mesh = "write"'],
  ['keyring read', 'keyring = "deny"', '-'],
])('%s', (request, rule, missing) => {
  const [Resource = '', Access = '', Segment = ''] = request.split(' ');
  const permission = parsePermission({ Resource, Access, Segment });
  const found = explainPermission(caller, permission);
  expect(found).toMatchObject({ Rule: rule, Missing: missing === '-' ? '' : missing, Allow: missing === '' });
  expect(found.Policies).toEqual(rule === '' ? [] : ['team']);
  if (found.Missing === '') return;
  // Adding the suggested rule must be enough to grant access.
  const more = [{ name: 'more', rules: parseRules(`${RULES}\n${found.Missing}`) }];
  expect(
    explainPermission({ accessor: 'a', authorizer: createAuthorizer(more, 'deny') }, permission).Allow,
  ).toBe(true);
});

test.each([
  ['bogus', 'read', 'Invalid ACL resource requested: "bogus"'],
  ['KEY', 'read', 'Invalid ACL resource requested: "KEY"'],
  ['node', 'list', 'Invalid access level for node resource: list'],
  ['key', '', 'Invalid access level for key resource: '],
])('rejects %s %s as invalid', (Resource, Access, message) => {
  expect(() => parsePermission({ Resource, Access, Segment: '' })).toThrow(message);
});
