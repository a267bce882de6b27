import { expect, test } from 'vitest';
import { ruleWarnings } from '../../shared/model/acl-rules.ts';
import { parseRules } from './rules.ts';

const WEB = { resource: 'service', name: 'web', isPrefix: false, level: 'write' };
const ALL_KEYS = { resource: 'key', name: '', isPrefix: true, level: 'list' };
const OPERATOR = { resource: 'operator', name: '', isPrefix: true, level: 'read' };

test.each([
  ['HCL', '# who\nservice "web" { policy = "write" }\nkey_prefix "" { policy = "list" }\noperator = "read"'],
  [
    'HCL with maps',
    'service = { web = { policy = "write" } } key_prefix = { "" = { policy = "list" } } operator = "read"',
  ],
  ['JSON', '{"service":{"web":{"policy":"write"}},"key_prefix":{"":{"policy":"list"}},"operator":"read"}'],
  [
    'JSON with lists',
    '{"service":[{"web":[{"policy":"write"}]}],"key_prefix":[{"":{"policy":"list"}}],"operator":"read"}',
  ],
  ['any case', 'Service "web" { Policy = "Write" } KEY_PREFIX "" { POLICY = "LIST" } operator = "READ"'],
])('%s', (_, text) => {
  expect(parseRules(text)).toEqual([WEB, ALL_KEYS, OPERATOR]);
});

test('ignores unknown resources and accepts empty text', () => {
  expect(parseRules('namespace "a" { policy = "read" } bogus = 1')).toEqual([]);
  expect(parseRules('')).toEqual([]);
});

test('preserves names such as __proto__', () => {
  expect(
    parseRules('key "__proto__" { policy = "deny" } key "constructor" { policy = "deny" }'),
  ).toHaveLength(2);
  expect(parseRules('key = { "__proto__" = { policy = "deny" } }')).toHaveLength(1);
  expect(parseRules('{"key":{"__proto__":{"policy":"deny"}}}')).toHaveLength(1);
});

test.each([
  ['nonsense {', 'Failed to parse ACL rules: At 1:11: object expected closing RBRACE got: EOF'],
  ['{"key":', /^Failed to parse ACL rules: /],
  ['key "a" {}\n'.repeat(5001), 'Failed to parse ACL rules: more than 5000 rules'],
  ['key = "read"', /^Failed to parse ACL rules: key takes a name/],
  ['key { policy = "read" }', /^Failed to parse ACL rules: key takes a name/],
  ['acl { policy = "read" }', /^Failed to parse ACL rules: acl takes a level/],
  ['acl = "list"', 'Invalid acl policy: "list"'],
  [
    'key "a" { policy = "wrte" }',
    'Invalid key policy: &acl.KeyRule{Prefix:"a", Policy:"wrte", EnterpriseRule:acl.EnterpriseRule{}}',
  ],
  ['session_prefix "a" {}', 'Invalid session_prefix policy: &acl.SessionRule{Node:"a", Policy:""}'],
  [
    'service "x" { policy = "read" intentions = "x" }',
    'Invalid service intentions policy: &acl.ServiceRule{Name:"x", Policy:"read", Intentions:"x", EnterpriseRule:acl.EnterpriseRule{}}',
  ],
])('rejects %s', (text, message) => {
  expect(() => parseRules(text)).toThrow(message);
});

test('finds repeated attributes, but not repeated blocks', () => {
  expect(ruleWarnings('acl = "deny" acl = "write" key "a" { policy = "deny" policy = "write" }')).toEqual([
    '"acl" is set more than once, so only its last value applies.',
    '"policy" is set more than once, so only its last value applies.',
  ]);
  expect(ruleWarnings('key "a" { policy = "deny" } key "b" { policy = "write" }')).toEqual([]);
  expect(ruleWarnings('{"acl": "read"}')).toEqual([]);
});
