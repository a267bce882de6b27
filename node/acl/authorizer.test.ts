import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { type Authorizer, createAuthorizer, type DefaultPolicy } from './authorizer.ts';
import { BUILT_IN_POLICIES } from './built-in.ts';
import { nodeIdentityPolicy, serviceIdentityPolicy } from './identities.ts';
import { type Access, parseRules, type Resource } from './rules.ts';

function authorizerFor(policies: readonly string[], defaultPolicy: DefaultPolicy = 'deny'): Authorizer {
  const parsed = policies.map((text, i) => ({ name: `p${i + 1}`, rules: parseRules(text) }));
  return createAuthorizer(parsed, defaultPolicy);
}

/** Maps each permission, such as `key a/b read`, to whether it is granted. */
function decisions(authorizer: Authorizer, permissions: readonly string[]): Record<string, boolean> {
  return Object.fromEntries(
    permissions.map((question) => {
      const [resource, name, access] = question.split(' ') as [Resource, string, Access];
      return [question, authorizer.allows(resource, access, name)];
    }),
  );
}

describe('a resource name', () => {
  test('matches its exact rule, or else the longest prefix', () => {
    const rules =
      'key "a/b" { policy = "deny" } key_prefix "a/" { policy = "write" } key_prefix "a/b" { policy = "read" }';
    expect(
      decisions(authorizerFor([rules]), [
        'key a/b read',
        'key a/bc read',
        'key a/bc write',
        'key a/c write',
        'key b read',
      ]),
    ).toEqual({
      'key a/b read': false,
      'key a/bc read': true,
      'key a/bc write': false,
      'key a/c write': true,
      'key b read': false,
    });
  });

  test('gets the rule that a scan of all rules finds', async () => {
    const name = fc.string({ unit: fc.constantFrom('a', 'b'), maxLength: 3 });
    const rules = fc.uniqueArray(fc.record({ name, isPrefix: fc.boolean() }), { selector: JSON.stringify });
    await fc.assert(
      fc.property(rules, name, (all, key) => {
        const texts = all.map(
          (rule) => `key${rule.isPrefix ? '_prefix' : ''} "${rule.name}" { policy = "read" }`,
        );
        const [expected] = all
          .filter((rule) => (rule.isPrefix ? key.startsWith(rule.name) : key === rule.name))
          .toSorted((a, b) => b.name.length - a.name.length || Number(a.isPrefix) - Number(b.isPrefix));
        const found = authorizerFor(texts).ruleFor('key', key);
        expect([found?.name, found?.isPrefix]).toEqual([expected?.name, expected?.isPrefix]);
      }),
      { seed: 1, numRuns: 300 },
    );
  });

  test('prefers a longer prefix to a catch-all deny', () => {
    const authorizer = authorizerFor([
      'key_prefix "" { policy = "deny" }',
      'key_prefix "a/" { policy = "write" }',
    ]);
    expect(decisions(authorizer, ['key a/x write', 'key b read'])).toEqual({
      'key a/x write': true,
      'key b read': false,
    });
  });

  test('is case-sensitive', () => {
    const authorizer = authorizerFor(['SERVICE "Web" { Policy = "WRITE" }']);
    expect(decisions(authorizer, ['service Web write', 'service web read'])).toEqual({
      'service Web write': true,
      'service web read': false,
    });
  });
});

test.each([
  ['read', 'write', 'write'],
  ['deny', 'write', 'deny'],
  ['list', 'read', 'list'],
])('merges %s and %s on the same prefix to %s', (first, second, stays) => {
  const texts = [first, second].map((level) => `key_prefix "a" { policy = "${level}" }`);
  for (const policies of [texts, texts.toReversed(), [texts.join('\n')]])
    expect(authorizerFor(policies).ruleFor('key', 'ab')?.level).toBe(stays);
});

test('a tree is writable only if every key in it is', () => {
  const authorizer = authorizerFor([
    'key_prefix "a/" { policy = "write" } key "a/secret" { policy = "read" }',
  ]);
  expect(['a/', 'a/s', 'a/t', 'b'].map((prefix) => authorizer.allowsTree(prefix))).toEqual([
    false,
    false,
    true,
    false,
  ]);
  expect(authorizerFor([], 'allow').allowsTree('')).toBe(true);
});

test('intention permissions derive from the service rule unless set explicitly', () => {
  const authorizer = authorizerFor([
    'service "a" { policy = "write" } service "b" { policy = "read" intentions = "write" } service "c" { policy = "deny" }',
    'service "d" { policy = "read" intentions = "deny" }',
  ]);
  const permissions = [
    'intention a read',
    'intention a write',
    'intention b write',
    'intention c read',
    'intention d read',
  ];
  expect(Object.values(decisions(authorizer, permissions))).toEqual([true, false, true, false, false]);
  expect(decisions(authorizer, ['intention * read', 'intention * write'])).toEqual({
    'intention * read': true,
    'intention * write': false,
  });
});

test('mesh and peering fall back to the operator rule', () => {
  expect(authorizerFor(['operator = "write"']).allows('mesh', 'write')).toBe(true);
  expect(authorizerFor(['operator = "write" mesh = "deny"']).allows('mesh', 'read')).toBe(false);
});

test('the default policy applies to every resource except acl', () => {
  const permissions = ['key a write', 'operator x write', 'acl x read'];
  expect(Object.values(decisions(authorizerFor([], 'allow'), permissions))).toEqual([true, true, false]);
  expect(Object.values(decisions(authorizerFor([], 'deny'), permissions))).toEqual([false, false, false]);
});

test('reports whether any write permission is granted', () => {
  const canWrite = (rules: string, byDefault?: DefaultPolicy) =>
    authorizerFor([rules], byDefault).allowsAnyWrite;
  expect(canWrite('node_prefix "" { policy = "read" }')).toBe(false);
  expect(canWrite('node_prefix "" { policy = "read" } session "n" { policy = "write" }')).toBe(true);
  expect(canWrite('', 'allow')).toBe(true);
});

describe('visibility key', () => {
  const visibilityKeyOf = (rules: string, defaultPolicy?: DefaultPolicy) =>
    authorizerFor([rules], defaultPolicy).visibilityKey('service');

  test('is "all" or "none" if there are no exceptions', () => {
    expect(visibilityKeyOf('')).toBe('none');
    expect(visibilityKeyOf('', 'allow')).toBe('all');
    expect(visibilityKeyOf('service_prefix "" { policy = "write" } service "a" { policy = "read" }')).toBe(
      'all',
    );
    expect(visibilityKeyOf('service_prefix "" { policy = "deny" }', 'allow')).toBe('none');
  });

  test('is equal for different rules that grant the same read access', () => {
    const one = visibilityKeyOf('service "a" { policy = "write" } service_prefix "b" { policy = "read" }');
    const other = visibilityKeyOf(
      'service_prefix "" { policy = "deny" } service_prefix "b" { policy = "write" } service "b1" { policy = "read" } service "a" { policy = "read" } key "k" { policy = "read" }',
      'allow',
    );
    expect(other).toBe(one);
    expect(visibilityKeyOf('service "a" { policy = "write" }')).not.toBe(one);
    expect(visibilityKeyOf('service_prefix "a" { policy = "write" }')).not.toBe(
      visibilityKeyOf('service "a" { policy = "write" }'),
    );
  });
});

test('built-in policies and identities grant the expected permissions', () => {
  const manager = authorizerFor([BUILT_IN_POLICIES[0].Rules]);
  const reader = authorizerFor([BUILT_IN_POLICIES[1].Rules]);
  const all = [
    'acl',
    'agent',
    'event',
    'intention',
    'key',
    'keyring',
    'mesh',
    'node',
    'operator',
    'peering',
  ] as const;
  for (const resource of [...all, 'query', 'service', 'session'] as const) {
    expect(manager.allows(resource, 'write', 'x')).toBe(true);
    expect([reader.allows(resource, 'read', 'x'), reader.allows(resource, 'write', 'x')]).toEqual([
      true,
      false,
    ]);
  }
  const web = authorizerFor([serviceIdentityPolicy('web').Rules]);
  const permissions = [
    'service web write',
    'service web-sidecar-proxy write',
    'service db read',
    'node n read',
  ];
  expect(Object.values(decisions(web, permissions))).toEqual([true, true, true, true]);
  const n1 = authorizerFor([nodeIdentityPolicy('n1', 'dc1').Rules]);
  expect(Object.values(decisions(n1, ['node n1 write', 'service db read', 'node n2 read']))).toEqual([
    true,
    true,
    false,
  ]);
});
