import { describe, expect, test } from 'vitest';
import { createAuthorizer } from '../../acl/authorizer.ts';
import { parseRules } from '../../acl/rules.ts';
import { aclViewOf } from '../../rpc/access.ts';
import { catalogRegister, kvGet, txnApply, txnRead } from '../../rpc/endpoints.ts';
import { setKey } from '../../state/kv/kv.ts';
import { packResult } from '../../state/writes/write-sessions.ts';
import { resultOf } from '../commands/commands.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness, readHandler } from '../testing/harness.ts';
import { registration, service, txnKv, txnService } from '../testing/samples.ts';

const TOO_LARGE = 'the results of the transaction are too large';
const SET = txnKv('set', 'written', { value: new Uint8Array(1) });
const trees = (count, key = 't/') => Array(count).fill(txnKv('get-tree', key));

/** Under `t/` are 3,000 keys of 1 kB, which are 4.5 MB of results. */
function filled(level) {
  const harness = new Harness();
  harness.apply(levelRaised({ level }));
  harness.store.change(harness.index, 0, (change) => {
    for (let i = 0; i < 3000; i++) setKey(change, { key: `t/${i}`, value: 'x'.repeat(1000), flags: 0 });
  });
  return harness;
}
const isWritten = (harness) => harness.value(kvGet, { key: 'written' }).length === 1;
const limitAt = (OpIndex) => ({
  Results: null,
  Errors: [{ OpIndex, What: expect.stringMatching(`^${TOO_LARGE}: the limit is 16 MiB.*\\?recurse`) }],
});

test('a read-only transaction stops at the operation that exceeds the limit', () => {
  const harness = filled(10);
  expect(harness.value(txnRead, { ops: trees(3) }).Results).toHaveLength(9000);
  expect(harness.value(txnRead, { ops: [...trees(127), txnKv('get', 'missing')] })).toEqual(limitAt(3));
});

test('so does one that writes, and changes nothing', () => {
  const harness = filled(10);
  expect(harness.write(txnApply, { ops: [SET, ...trees(127)] })).toEqual(limitAt(4));
  expect(isWritten(harness)).toBe(false);
  expect(harness.write(txnApply, { ops: [SET, ...trees(3)] }).Results).toHaveLength(9001);
});

test('long keys and catalog objects count too', () => {
  const harness = filled(10);
  harness.write(txnApply, { ops: [txnKv('set', `long/${'k'.repeat(300_000)}`)] });
  expect(harness.value(txnRead, { ops: trees(128, 'long/') })).toEqual(limitAt(55));
  const Service = service('w', 'web', { Tags: ['t'.repeat(1_000_000)] });
  harness.write(catalogRegister, registration('n1', { Service }));
  expect(harness.value(txnRead, { ops: Array(128).fill(txnService('get', 'n1', Service)) })).toEqual(
    limitAt(16),
  );
});

test.each([
  ['', 0],
  ['key "t/7" { policy = "read" }', 128],
])('a read-only transaction counts only what the rules %j let it read', async (rules, count) => {
  const harness = filled(10);
  const authorizer = createAuthorizer([{ name: 'p', rules: parseRules(rules) }], 'deny');
  const args = { ops: trees(128) };
  const view = aclViewOf(txnRead.name, { authorizer }, args);
  const { found } = await harness.readCache.current(readHandler(txnRead), args, view);
  expect(found.value.Results.map(({ KV }) => KV.Key)).toEqual(Array(count).fill('t/7'));
  expect(found.isFiltered).toBe(true);
  expect(harness.readCache.size).toBe(0);
});

// `large-transactions.test.ts` has 0.10.0 confirm the boundary.
describe('an entry below level 10', () => {
  test('above 256 MiB fails every operation from there on', () => {
    const harness = filled(9);
    const ops = [SET, ...trees(61), txnKv('get', 'missing'), txnKv('delete', 'x')];
    expect(harness.apply({ type: 'txn', ops }).Errors).toEqual([
      { OpIndex: 60, What: TOO_LARGE },
      { OpIndex: 61, What: TOO_LARGE },
      { OpIndex: 62, What: `key "missing" doesn't exist` },
      { OpIndex: 63, What: TOO_LARGE },
    ]);
    expect(isWritten(harness)).toBe(false);
  });

  test('below that is applied, although its results are not held', () => {
    const harness = filled(9);
    const applied = harness.apply({ type: 'txn', ops: [...trees(59), SET] });
    expect(isWritten(harness)).toBe(true);
    expect(applied.Results.length).toBeLessThan(12_000);
    expect(packResult(applied)).toEqual({ result: undefined, bytes: 1 });
    expect(() => resultOf(applied)).toThrow(`The transaction was applied, but ${TOO_LARGE}`);
  });
});
