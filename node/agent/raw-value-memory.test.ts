import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from 'vitest';
import { turns } from '../../shared/testing/eventually.ts';
import { gzipBody } from '../http/compression.ts';
import { valueBytes } from '../lib/kv-values.ts';
import { materialize } from '../lib/lazy-list.ts';
import { kvApply } from '../rpc/endpoints.ts';
import { Harness } from '../server/testing/harness.ts';
import { kvWrite } from '../server/testing/samples.ts';
import { keyEntry } from '../state/kv/kv-queries.ts';

test('the compressed copy of a raw value is freed with the result of its read, although the key stays', async () => {
  const harness = new Harness();
  const keys = Array.from({ length: 100 }, (_, n) => `k${n}`);
  for (const key of keys) harness.write(kvApply, kvWrite('set', key, 'x'.repeat(4096)));
  const read = (key: string) => valueBytes(materialize(keyEntry(harness.store.tables, key).value)[0]);
  const copies = keys.map((key) => new WeakRef(gzipBody(read(key))));
  // A new WeakRef keeps its target until the end of the turn.
  await turns(1);
  setFlagsFromString('--expose-gc');
  runInNewContext('gc')();
  expect(copies.filter((each) => each.deref()).length).toBeLessThan(10);
  expect(read('k0')).toHaveLength(4096);
  expect(read('k0').buffer).toBe(read('k0').buffer);
});
