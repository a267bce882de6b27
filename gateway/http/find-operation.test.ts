import { expect, test } from 'vitest';
import { OPERATIONS } from '../../shared/model/api/operations.ts';
import { findOperation } from './find-operation.ts';

test.each(['x', 'a.b*', 'line\nbreak'])('finds every operation with the parameter %j', (value) => {
  for (const operation of Object.values(OPERATIONS))
    expect(findOperation(operation.method, operation.path.replace(/\{\w+\}/g, value))).toBe(operation);
});

test('a key may be empty or look like another path', () => {
  for (const key of ['', 'a/b/execute', 'v1/acl/tokens'])
    expect(findOperation('GET', `/v1/kv/${key}`)).toBe(OPERATIONS.kvGet);
});

test('an unknown path or method has no operation', () => {
  for (const path of ['/', '/v1/', '/v1/kvx/a', '/v1/txn/a', '/openapixjson'])
    expect(findOperation('GET', path)).toBeUndefined();
  expect(findOperation('POST', '/v1/kv/a')).toBeUndefined();
});

test('no response whose schema has a field for a secret is storable', () => {
  const hasSecret = (schema, seen = new Set()) =>
    typeof schema === 'object' &&
    schema !== null &&
    !seen.has(schema) &&
    Object.entries(schema).some(
      ([name, part]) =>
        /^(?:SecretID|Token|PrivateKey(?:PEM)?)$/.test(name) || hasSecret(part, seen.add(schema)),
    );
  const secret = Object.entries(OPERATIONS).filter(([, { response }]) => hasSecret(response));
  expect(secret.map(([id]) => id)).toEqual(
    expect.arrayContaining(['aclTokens', 'queryList', 'meshAgentLeaf']),
  );
  expect(secret.filter(([, { storage }]) => storage === 'storable').map(([id]) => id)).toEqual([]);
});
