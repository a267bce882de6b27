import { describe, expect, it } from 'vitest';
import { randomInt } from '../../../shared/env.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import type { MapSnapshot } from './ordered-map.ts';
import { OrderedMap, transact } from './ordered-map.ts';

/** A model implementation without a tree. */
class SortedArray {
  entries: (readonly [string, number])[] = [];

  set(key: string, value: number): void {
    this.delete(key);
    this.entries.splice(this.entries.findLastIndex(([other]) => other < key) + 1, 0, [key, value]);
  }

  delete(key: string): void {
    this.entries = this.entries.filter(([other]) => other !== key);
  }
}

function rangeOf(random: SeededRandom, most = 900): [string, string] {
  const [one, other] = [`k${randomInt(random, most)}`, `k${randomInt(random, most)}`];
  return one < other ? [one, other] : [other, one];
}

const contentOf = (map: MapSnapshot<number>) => [...map.entries()];

function scanned(map: MapSnapshot<number>, from: string, to: string | undefined) {
  const found: (readonly [string, number])[] = [];
  map.scan({ from, to }, (value, key) => {
    found.push([key, value]);
    return true;
  });
  return found;
}

describe('OrderedMap against a sorted array', () => {
  it.each([1, 2, 3, 4])('matches under random changes, seed %i', (seed) => {
    const random = new SeededRandom(seed);
    const map = new OrderedMap<number>();
    const oracle = new SortedArray();
    // A range of keys that makes the map grow over several levels, then shrink to nothing again.
    for (const [steps, deleteShare] of [
      [1500, 0.2],
      [800, 0.5],
      [2500, 0.85],
    ] as const) {
      for (let step = 0; step < steps; step++) {
        const key = `k${randomInt(random, 900)}`;
        const before = oracle.entries.find(([other]) => other === key)?.[1];
        if (random.next() < 0.005) {
          const [from, to] = rangeOf(random);
          const left = oracle.entries.filter(([other]) => other < from || other >= to);
          expect(map.deleteRange({ from, to })).toBe(oracle.entries.length - left.length);
          oracle.entries = left;
        } else if (random.next() < deleteShare) {
          expect(map.delete(key)).toBe(before);
          oracle.delete(key);
        } else {
          expect(map.set(key, step)).toBe(before);
          oracle.set(key, step);
        }
        expect(map.size).toBe(oracle.entries.length);
      }
      expect(contentOf(map)).toEqual(oracle.entries);
      const [from, to] = rangeOf(random);
      expect(scanned(map, from, to)).toEqual(oracle.entries.filter(([key]) => key >= from && key < to));
      for (const [key, value] of oracle.entries) expect(map.get(key)).toBe(value);
    }
  });

  it('matches when one key is used repeatedly between deletions, snapshots and rollbacks', () => {
    const random = new SeededRandom(6);
    const map = new OrderedMap<number>();
    const oracle = new Map<string, number>();
    const matches = (actual, expected) => [...actual.entries()].join() === [...expected].sort().join();
    let [key, view, viewed] = ['100', map.snapshot(), [...oracle]];
    const actions = [
      (step) => [map.set(key, step), oracle.set(key, step)],
      () => [map.delete(key), oracle.delete(key)],
      () => [map.deleteRange({ from: key, to: `${key}0` }), oracle.delete(key)],
      () => ([view, viewed] = [map.snapshot(), [...oracle]]),
      () => (key = `${100 + randomInt(random, 300)}`),
      () => {
        const failing = () => {
          map.deleteRange({ from: '', to: key });
          map.set(key, -1);
          throw new Error('rolled back');
        };
        expect(() => transact(failing)).toThrow('rolled back');
      },
    ];
    for (let step = 0; step < 1500; step++) {
      actions[random.next() < 0.3 ? 0 : randomInt(random, actions.length)](step);
      expect([map.get(key), matches(map, oracle), matches(view, viewed)]).toEqual([
        oracle.get(key),
        true,
        true,
      ]);
    }
  });

  it('deletes ranges repeatedly from a multi-level tree', () => {
    const random = new SeededRandom(5);
    const map = new OrderedMap<number>();
    const keys = Array.from({ length: 50_000 }, (_, i) => String(i).padStart(5, '0'));
    for (const [i, key] of keys.entries()) map.set(key, i);
    let left = keys;
    while (left.length > 0) {
      const start = randomInt(random, left.length);
      const end = Math.min(left.length, start + randomInt(random, 8000));
      expect(map.deleteRange({ from: left[start] as string, to: left[end] })).toBe(end - start);
      left = left.toSpliced(start, end - start);
      expect(map.size).toBe(left.length);
      expect(contentOf(map).map(([key]) => key)).toEqual(left);
    }
  });

  it('keeps order when keys come ascending, descending and in the middle', () => {
    for (const order of [(i: number) => i, (i: number) => 9999 - i, (i: number) => (i * 7919) % 10000]) {
      const map = new OrderedMap<number>();
      for (let i = 0; i < 10000; i++) map.set(String(order(i)).padStart(5, '0'), order(i));
      expect(map.size).toBe(10000);
      expect(contentOf(map).map(([, value]) => value)).toEqual(Array.from({ length: 10000 }, (_, i) => i));
    }
  });
});

describe('OrderedMap scans', () => {
  const map = new OrderedMap<number>();
  for (const [i, key] of ['a', 'a/1', 'a/2', 'ab', 'b', ''].entries()) map.set(key, i);

  it('finds keys by prefix', () => {
    const found: string[] = [];
    map.scanPrefix('a', (_, key) => {
      found.push(key);
      return true;
    });
    expect(found).toEqual(['a', 'a/1', 'a/2', 'ab']);
  });

  it('stops when the visitor returns false', () => {
    const found: string[] = [];
    map.scan({ from: '', to: undefined }, (_, key) => {
      found.push(key);
      return found.length < 2;
    });
    expect(found).toEqual(['', 'a']);
  });

  it('leaves out the upper bound and finds nothing in an empty map', () => {
    expect(scanned(map, 'a/1', 'ab').map(([key]) => key)).toEqual(['a/1', 'a/2']);
    expect(scanned(new OrderedMap<number>(), '', undefined)).toEqual([]);
  });
});

describe('OrderedMap snapshots and rollback', () => {
  it('isolates snapshots from later changes', () => {
    const random = new SeededRandom(7);
    const map = new OrderedMap<number>();
    const kept: { view: MapSnapshot<number>; content: unknown }[] = [];
    for (let step = 0; step < 3000; step++) {
      const key = `k${randomInt(random, 400)}`;
      if (random.next() < 0.45) map.delete(key);
      else map.set(key, step);
      if (step % 250 === 0) kept.push({ view: map.snapshot(), content: contentOf(map) });
    }
    for (const { view, content } of kept) expect(contentOf(view)).toEqual(content);
  });

  it('lets a snapshot be modified independently', () => {
    const random = new SeededRandom(8);
    const maps = [new OrderedMap<number>()];
    const oracles = [new Map<string, number>()];
    for (let step = 0; step < 4000; step++) {
      const which = randomInt(random, maps.length);
      const [map, oracle] = [maps[which] as OrderedMap<number>, oracles[which] as Map<string, number>];
      const key = `k${randomInt(random, 400)}`;
      if (random.next() < 0.3) {
        map.delete(key);
        oracle.delete(key);
      } else {
        map.set(key, step);
        oracle.set(key, step);
      }
      if (step % 800 !== 0) continue;
      maps.push(map.snapshot() as OrderedMap<number>);
      oracles.push(new Map(oracle));
    }
    for (const [i, map] of maps.entries())
      expect(contentOf(map)).toEqual([...(oracles[i] ?? [])].sort(([a], [b]) => (a < b ? -1 : 1)));
  });

  it.each([1, 2, 3])('rolls back a transaction that throws, including nested ones, seed %i', (seed) => {
    const random = new SeededRandom(seed);
    const maps = [new OrderedMap<number>(), new OrderedMap<number>()];
    const contents = () => maps.map(contentOf);
    const change = (steps: number) => {
      for (let step = 0; step < steps; step++) {
        const map = maps[randomInt(random, 2)];
        const key = `k${randomInt(random, 300)}`;
        if (random.next() < 0.5) map?.delete(key);
        else map?.set(key, step);
        if (random.next() < 0.01) map?.clear();
        const [from, to] = rangeOf(random, 300);
        if (random.next() < 0.02) map?.deleteRange({ from, to });
      }
    };
    const refuse = (steps: number) => () => {
      change(steps);
      throw new Error('refused');
    };
    for (let round = 0; round < 50; round++) {
      const [before, view] = [contents(), maps.map((map) => map.snapshot())];
      expect(() =>
        transact(() => {
          change(50);
          const between = contents();
          expect(() => transact(refuse(200))).toThrow('refused');
          expect(contents()).toEqual(between);
          refuse(20)();
        }),
      ).toThrow('refused');
      expect(contents()).toEqual(before);
      expect(maps.map(({ size }) => size)).toEqual(before.map(({ length }) => length));
      transact(() => change(500));
      expect(view.map(contentOf)).toEqual(before);
    }
  });
});
