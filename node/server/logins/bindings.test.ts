// biome-ignore-all lint/suspicious/noTemplateCurlyInString: the syntax of binding rules.
import { generateKeyPairSync } from 'node:crypto';
import { beforeEach, expect, test } from 'vitest';
import { aclBindingRuleSet } from '../../rpc/endpoints.ts';
import { setObjects } from '../commands/acl-commands.ts';
import { Harness } from '../testing/harness.ts';
import { bindingsOf } from './bindings.ts';
import { validatorOf } from './logins.ts';

const key = generateKeyPairSync('ec', { namedCurve: 'P-256' }).publicKey.export({
  type: 'spki',
  format: 'pem',
});
const method = {
  Name: 'ci',
  Type: 'jwt',
  Config: { JWTValidationPubKeys: [key], ClaimMappings: { app: 'app' } },
};
let harness: Harness;
beforeEach(() => {
  harness = new Harness();
  harness.apply(setObjects('acl-auth-methods', method));
});

function bind(BindType, BindName, name) {
  const rule = { ID: '', Description: '', Selector: '', AuthMethod: 'ci', BindType, BindName };
  harness.write(aclBindingRuleSet, { rule: { ...rule, ...(name && { BindVars: { name } }) }, isNew: true });
}
const login = (app) =>
  bindingsOf(
    harness.store.tables,
    'ci',
    validatorOf(method, harness.env),
    { selectable: {}, variables: { 'value.app': app } },
    'dc1',
  );

test('a login gets templated policies and the policies that exist', () => {
  const ID = '11111111-1111-1111-1111-111111111111';
  harness
    .raiseLevel()
    .apply(setObjects('acl-policies', { ID, Name: 'kv-web', Description: '', Rules: '', Hash: '' }));
  bind('templated-policy', 'builtin/service', '${value.app}');
  bind('policy', 'kv-${value.app}');
  bind('policy', 'missing');
  expect(login('Web')).toMatchObject({
    Policies: [{ ID }],
    TemplatedPolicies: [{ TemplateName: 'builtin/service', TemplateVariables: { name: 'web' } }],
  });
});

test.each(['service', 'node', 'api-gateway'])('a claim cannot add rules to builtin/%s', (template) => {
  harness.raiseLevel();
  bind('templated-policy', `builtin/${template}`, '${value.app}');
  expect(() => login('a" { policy = "read" } key_prefix "')).toThrow('must match');
});

test.each([
  ['templated-policy', 'builtin/other', '', 'no such ACL templated policy'],
  ['templated-policy', 'builtin/node', '', 'name is required'],
  ['templated-policy', 'builtin/node', '${value.other}', 'invalid BindVars'],
  ['role', 'a', 'b', 'BindVars requires'],
  ['constructor', 'a', '', 'unknown BindType'],
])('the rule %s %s %j is rejected', (type, name, variable, message) => {
  harness.raiseLevel();
  expect(() => bind(type, name, variable)).toThrow(message);
});
