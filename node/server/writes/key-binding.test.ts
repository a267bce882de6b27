/** A key belongs to one request and a session to one owner, also when conflicting commands reach the log. */

import { describe, expect, test } from 'vitest';
import {
  EXPIRED_REQUEST_ID,
  REQUEST_ID_MISMATCH,
  RESULT_NOT_STORED,
  UNKNOWN_WRITE_SESSION,
} from '../../../shared/http/request-id.ts';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { TRUSTED } from '../../acl/caller.ts';
import { parseRules } from '../../acl/rules.ts';
import {
  aclAuthMethodSet,
  floatingRegister,
  kvApply,
  txnApply,
  writeSessionOpen,
} from '../../rpc/endpoints.ts';
import { packRequest, requestOf, unpackRequest } from '../../rpc/messages.ts';
import { MAX_REMEMBERED_WRITES } from '../../state/writes/write-sessions.ts';
import { setObjects } from '../commands/acl-commands.ts';
import { WRITE_HANDLERS } from '../endpoints/all.ts';
import { Harness } from '../testing/harness.ts';
import { floatingCheck, floatingPart, kvWrite, registration, service, txnKv } from '../testing/samples.ts';
import {
  checkApplied,
  onceField,
  requestDigest,
  requestIdOf,
  requireSession,
  storedResultOf,
} from './idempotency.ts';

/** Opens a session as `owner`. `propose` skips the leader's check, as a concurrent request does. */
function sessionOf(harness, authorizer = TRUSTED.authorizer, owner = 'owner') {
  const { store } = harness;
  harness.by = owner;
  const session = harness.write(writeSessionOpen, {});
  const attempt =
    (isChecked) =>
    (accessor, key, args = kvWrite('set', 'k'), { name } = kvApply) => {
      const handler = WRITE_HANDLERS.find(({ endpoint }) => endpoint.name === name);
      const digest = requestDigest(accessor, name, args);
      const request = { id: requestIdOf(`${session}.${key}`), name, args, digest };
      const caller = { accessor, authorizer };
      const known = isChecked && storedResultOf(store, request, caller);
      if (known) return known.applied;
      if (isChecked) requireSession(store, request, caller);
      harness.by = accessor;
      const command = handler.command(args, harness.context, store.tables);
      const applied = harness.apply({ ...command, once: onceField(request, caller, 0) });
      return checkApplied(store, request, applied);
    };
  return { session, write: attempt(true), propose: attempt(false) };
}

const storedText = ({ store }) =>
  store.tables.rememberedWrites
    .values()
    .map(({ result }) => (result instanceof Uint8Array ? Buffer.from(result).toString() : result))
    .join();

const placement = (node, status = 'passing', Port = 80) => ({
  node: registration(node),
  parts: [floatingPart(service('web', 'web', { Port }), [floatingCheck('c', 'web', status)], 's3cret')],
  replaceChecks: false,
});

describe('a session', () => {
  test.each(['write', 'propose'])('a key in a shared session is refused to other requests: %s', (how) => {
    const session = sessionOf(new Harness().raiseLevel());
    const send = session[how];
    const create = kvWrite('cas', 'k', '', { index: '0' });
    expect(session.write('a', '1.1', create)).toBe(true);
    expect(() => send('b', '1.1', create)).toThrow(REQUEST_ID_MISMATCH);
    expect(() => send('', '1.1', create)).toThrow(REQUEST_ID_MISMATCH);
    expect(() => send('a', '1.1', kvWrite('set', 'other'))).toThrow(REQUEST_ID_MISMATCH);
    expect(() => send('a', '1.1', { ops: [txnKv('set', 'k')] }, txnApply)).toThrow(REQUEST_ID_MISMATCH);
    expect(send('a', '1.1', create)).toBe(true);
  });

  test('a session in which the owner wrote first does not exist for others', () => {
    const { write } = sessionOf(new Harness().raiseLevel());
    write('owner', '1.1');
    for (const key of ['1.1', '2.1', '9.9']) expect(() => write('b', key)).toThrow(UNKNOWN_WRITE_SESSION);
    expect(write('owner', '2.1', kvWrite('set', 'next'))).toBe(true);
  });

  test('a session opened without ACLs stays usable, and applies each key once, while leaders differ in ACLs', () => {
    const harness = new Harness().raiseLevel();
    const { write, propose } = sessionOf(harness, TRUSTED.authorizer, '');
    write('', '1.1', kvWrite('set', 'before'));
    expect(write('anonymous', '2.2', kvWrite('set', 'after'))).toBe(true);
    expect(() => propose('', '2.2', kvWrite('set', 'twice'))).toThrow(REQUEST_ID_MISMATCH);
    expect(() => propose('anonymous', '1.1', kvWrite('set', 'late'))).toThrow(EXPIRED_REQUEST_ID);
    expect(harness.store.tables.kv.size).toBe(2);
  });
});

test("another token cannot use up, settle or evict the owner's keys, even if it writes first", () => {
  const harness = new Harness().raiseLevel();
  const { write } = sessionOf(harness);
  const create = kvWrite('cas', 'mine', '', { index: '0' });
  write('b', '1.1');
  expect(write('owner', '1.1', create)).toBe(true);
  expect(harness.store.tables.kv.size).toBe(2);
  for (let n = 2; n < MAX_REMEMBERED_WRITES + 10; n++) write('b', `${n}.1`);
  write('b', '99999.99999');
  expect(() => write('b', '5.1')).toThrow(EXPIRED_REQUEST_ID);
  expect(write('owner', '1.1', create)).toBe(true);
  expect(write('owner', '2.1', create)).toBe(false);
});

test('a placement is replayed without being stored, and only while it is current', () => {
  const harness = new Harness().raiseLevel();
  const { write } = sessionOf(harness);
  const register = (...args) => write('owner', '1.1', placement(...args), floatingRegister);
  const placed = register('n1');
  expect(JSON.stringify(placed)).toContain('s3cret');
  expect(storedText(harness)).not.toContain('s3cret');
  expect(register('n1')).toEqual(placed);
  const ignored = { id: 'web', node: '', generation: 0, since: 0, parts: [] };
  expect(register('n2', 'critical')).toEqual(ignored);
  expect(() => register('n1', 'passing', 81)).toThrow(REQUEST_ID_MISMATCH);
  harness.write(floatingRegister, placement('n1', 'passing', 82));
  expect(register('n1')).toEqual(ignored);
});

test('an oidc auth method is replayed without storing its client secret', () => {
  const harness = new Harness().raiseLevel();
  const { store } = harness;
  const method = { Name: 'sso', Type: 'oidc', Config: { OIDCClientSecret: 's3cret' } };
  const id = requestIdOf(`${harness.write(writeSessionOpen, {})}.1.1`);
  const request = { id, name: aclAuthMethodSet.name, args: { method }, digest: 'd' };
  const once = onceField(request, undefined, 0);
  const saved = harness.apply({ ...setObjects('acl-auth-methods', method), once });
  expect(saved).toMatchObject(method);
  expect(storedText(harness)).not.toContain('s3cret');
  expect(storedResultOf(store, request, undefined).applied).toEqual(saved);
});

test('a transaction result is stored only if the caller may read all of it', () => {
  const harness = new Harness().raiseLevel();
  harness.write(kvApply, kvWrite('set', 'other/k', 's3cret'));
  const rules = parseRules('key_prefix "own/" { policy = "write" }');
  const { write } = sessionOf(harness, createAuthorizer([{ name: 'own', rules }], 'deny'));
  const transact = (key, op) => write('owner', key, { ops: [txnKv('set', 'own/k'), op] }, txnApply);
  for (const [i, op] of [txnKv('get', 'other/k'), txnKv('get-tree', 'o')].entries()) {
    transact(`${i + 1}.1`, op);
    expect(() => transact(`${i + 1}.1`, op)).toThrow(RESULT_NOT_STORED);
  }
  expect(storedText(harness)).not.toContain('s3cret');
  const first = transact('3.1', txnKv('get-tree', 'own/'));
  expect(transact('3.1', txnKv('get-tree', 'own/'))).toEqual(first);
});

test('results from below level 4 lose their tokens and are never applied again, and their session closes', () => {
  const harness = new Harness();
  const { session, write } = sessionOf(harness);
  const logged = [
    { type: 'floating-register', registration: placement('n1') },
    WRITE_HANDLERS.find(({ endpoint }) => endpoint === kvApply).command(
      kvWrite('set', 'k'),
      harness.context,
      harness.store.tables,
    ),
  ];
  for (const [at, command] of logged.entries()) harness.apply({ ...command, once: [session, at + 1, 1, 0] });
  expect(storedText(harness)).toContain('s3cret');
  harness.raiseLevel();
  expect(storedText(harness)).not.toContain('s3cret');
  // `UNKNOWN_WRITE_SESSION` would make a gateway send these again under a new key.
  expect(() => write('owner', '1.1', placement('n1'), floatingRegister)).toThrow(RESULT_NOT_STORED);
  expect(() => write('owner', '2.1')).toThrow(RESULT_NOT_STORED);
  for (const by of ['a', 'owner']) expect(() => write(by, '3.1')).toThrow(UNKNOWN_WRITE_SESSION);
});

test('a digest survives forwarding and distinguishes similar arguments', () => {
  const digest = (args) => requestDigest('t', 'n', args);
  const args = { b: new Uint8Array([1]), a: [2n ** 63n, 5n, null], missing: undefined };
  const sent = requestOf('write', 'n', args, { datacenter: '', token: 't' });
  expect(digest(unpackRequest(packRequest(sent)).args)).toBe(digest({ a: args.a, b: args.b }));
  const similar = [
    ['a,b'],
    ['a', 'b'],
    [['a'], 'b'],
    ['1'],
    [1],
    { a: 'b' },
    { ab: '' },
    [null],
    ['null'],
    [],
  ];
  expect(new Set(similar.map(digest)).size).toBe(similar.length);
});
