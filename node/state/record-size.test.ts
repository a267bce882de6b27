import { expect, test } from 'vitest';
import { simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { OrderedMap, transact } from './collections/ordered-map.ts';
import { recordSize } from './record-size.ts';

test('the byte count of a map equals the sum of its entries after writes, range deletes, forks and rollbacks', () => {
  const { random } = simulatedEnv(7);
  const pick = (count) => Math.floor(random.next() * count);
  let map = new OrderedMap(recordSize);
  const change = () => {
    for (let i = 0; i < 50; i++) map.set(`${pick(1000)}`, 'x'.repeat(pick(50)));
    map.delete(`${pick(1000)}`);
    const [from, to] = [`${pick(1000)}`, `${pick(1000)}`].sort();
    map.deleteRange({ from, to: pick(4) === 0 ? undefined : to });
  };
  for (let round = 0; round < 200; round++) {
    change();
    map = map.fork();
    expect(() =>
      transact(() => {
        change();
        throw new Error('undo');
      }),
    ).toThrow('undo');
    expect(map.bytes).toBe([...map.entries()].reduce((sum, [key, value]) => sum + recordSize(value, key), 0));
  }
});
