import { describe, expect, test } from 'vitest';
import { withChanges } from '../catalog/instance-lists.ts';
import { instanceCopy } from '../catalog/list-copies.ts';
import { randomInt } from '../env.ts';
import { SeededRandom } from '../testing/simulated-env.ts';
import { DEFAULT_DNS_CONFIG } from './config.ts';
import { isHealthy } from './health.ts';
import { InstanceSampler } from './instance-sampler.ts';
import { TYPE_A, TYPE_AAAA, TYPE_SRV } from './record-types.ts';
import { zoneNames } from './records.ts';

const instance = (n: number, Address = `10.0.${n >> 8}.${n & 255}`, Status = 'passing') => ({
  Node: { Node: `host-${n}`, Address, Datacenter: 'dc1', TaggedAddresses: null, Meta: null },
  Service: { ID: 'web', Service: 'web', Address: '', Port: 80, Weights: { Passing: 1, Warning: 1 } },
  Checks: [{ CheckID: 'c', ServiceID: 'web', ServiceName: 'web', Status }],
});
const listOf = (length: number, make = instance) =>
  instanceCopy(
    Array.from({ length }, (_, n) => make(n)),
    1,
    '',
    0,
  ).items;
const replaced = (list, entry) => withChanges(list, [], [entry]).items;

function samplerOf(entries, type = TYPE_A) {
  const rendering = {
    type,
    datacenter: 'dc1',
    ttl: 0,
    config: DEFAULT_DNS_CONFIG,
    zone: zoneNames('consul'),
    ownName: '',
  };
  const counter = { examined: 0 };
  const sampler = new InstanceSampler(entries, rendering, (entry) => {
    counter.examined++;
    return isHealthy(entry, false) ? entry : undefined;
  });
  const random = new SeededRandom(7);
  return { sampler, counter, draw: (count: number) => sampler.draw(count, Number.POSITIVE_INFINITY, random) };
}

/** Pearson's statistic in standard deviations from its mean, for equally likely cells. */
function deviation(counts: readonly number[]): number {
  const expected = counts.reduce((sum, count) => sum + count) / counts.length;
  const statistic = counts.reduce((sum, count) => sum + (count - expected) ** 2 / expected, 0);
  return Math.abs(statistic - (counts.length - 1)) / Math.sqrt(2 * (counts.length - 1));
}

describe('fairness', () => {
  test.each([
    [TYPE_A, 200],
    [TYPE_SRV, 200],
    [TYPE_A, 6000],
  ])(
    'type %i: each of %i instances is equally likely in each position, while others change',
    (type, size) => {
      let list = listOf(size, (n) => instance(n, undefined, n % 4 === 0 ? 'critical' : 'passing'));
      const { sampler, draw } = samplerOf(list, type);
      const counts = [0, 1, 2].map(() => new Map<string, number>());
      for (let round = 0; round < 40_000; round++) {
        if (round % 100 === 0) list = replaced(list, instance(1 + 4 * ((round / 100) % 50)));
        sampler.update(list);
        for (const [at, { Node }] of draw(3).entries.entries())
          counts[at].set(Node.Node, (counts[at].get(Node.Node) ?? 0) + 1);
      }
      const healthy = list.filter((entry) => isHealthy(entry, false)).map(({ Node }) => Node.Node);
      for (const position of counts) {
        const cells = healthy.map((name) => position.get(name) ?? 0);
        expect(cells.reduce((sum, count) => sum + count)).toBe(40_000);
        expect(deviation(cells)).toBeLessThan(4);
      }
    },
  );

  test('an address that many instances share comes first that much more often, and the others still appear', () => {
    const { draw } = samplerOf(listOf(20, (n) => (n < 18 ? instance(n, '10.9.9.9') : instance(n))));
    const samples = Array.from({ length: 5000 }, () => draw(3));
    expect(samples.filter(({ entries, hasMore }) => entries.length !== 3 || hasMore)).toEqual([]);
    const share = samples.filter(({ entries }) => entries[0].Node.Address === '10.9.9.9').length / 5000;
    expect(share).toBeCloseTo(0.9, 1);
  });
});

test.each([
  ['distinct addresses', TYPE_A, instance],
  ['SRV records', TYPE_SRV, instance],
  ['no address of the family', TYPE_AAAA, instance],
  ['one address', TYPE_A, (n: number) => instance(n, '10.0.0.1')],
  ['host names', TYPE_A, (n: number) => instance(n, `host-${n}.example.com`)],
  [
    'hardly any healthy instance',
    TYPE_A,
    (n: number) => instance(n, undefined, n < 2 ? 'passing' : 'critical'),
  ],
])('with %s, the draw after a change examines only a few of 5,000 instances', (_name, type, make) => {
  const list = listOf(5000, make);
  const { sampler, counter, draw } = samplerOf(list, type);
  draw(3);
  counter.examined = 0;
  sampler.update(replaced(list, make(1)));
  draw(3);
  expect(counter.examined).toBeLessThan(8);
});

test('agrees with a new sampler after any changes', () => {
  const random = new SeededRandom(1);
  const pick = <T>(...choices: T[]) => choices[randomInt(random, choices.length)];
  const any = (n: number) =>
    instance(n, pick('10.0.0.1', `10.0.1.${n}`, 'a.example.com', '2001:db8::1'), pick('passing', 'critical'));
  const keysOf = (sample) => sample?.instances.map(({ key }) => key).sort();
  for (const type of [TYPE_A, TYPE_AAAA, TYPE_SRV]) {
    let list = listOf(6, any);
    const { sampler, draw } = samplerOf(list, type);
    for (let round = 0; round < 1000; round++) {
      const removed = [{ Node: `HOST-${randomInt(random, 8)}`, ServiceID: 'web' }];
      list = withChanges(list, removed, pick([], [any(randomInt(random, 8))])).items;
      const fresh = samplerOf(list, type);
      const expected = keysOf(fresh.draw(100));
      sampler.update(list);
      expect(draw(1)?.hasMore).toBe(expected && expected.length > 1);
      expect(sampler.hasInstances()).toBe(list.some((entry) => isHealthy(entry, false)));
      if (round % 3 === 0) expect(keysOf(draw(100))).toEqual(expected);
    }
  }
});
