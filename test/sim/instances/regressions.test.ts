/** Histories in which an instance was lost or duplicated, or a token leaked. The oracle judges them too. */

import { describe, expect, test } from 'vitest';
import { SETTLE_MS } from './agents.ts';
import type { Step } from './steps.ts';
import { runSteps } from './world.ts';

const A = 'client1';
/** No gateway lists it. */
const B = 'client2';
const IDS = [1, 2, 3, 4, 5, 6, 7, 8].map((n) => `unchecked-${n}`);
const WITH_TTL = ['ttl-1', 'ttl-2', 'ttl-3', 'ttl-4'];
const [id] = WITH_TTL;

const wait = (ms: number): Step => ({ kind: 'wait', ms });
const forAll = (kind, via: string, ids = IDS): Step[] => ids.map((each) => ({ kind, id: each, via }));
/** Hosts get their addresses in the order of their starts. */
const addressOf = (start: number): string => `192.0.2.${start}`;

/** Leaks are left to their own tests. */
async function run(...steps: Step[]) {
  const { entries, statuses, violations } = await runSteps(1, steps);
  expect(violations.filter(({ kind }) => kind !== 'leaked' && kind !== 'collected')).toEqual([]);
  return { entries, statuses, leaks: violations };
}

describe('while an agent is absent', () => {
  test.each([
    ['deregistered and registered at other addresses', forAll('deregister', 'gateway')],
    ['registered at other addresses', []],
  ])('IDs that are %s stay there when its link heals', async (_, deregistrations) => {
    const { entries, statuses } = await run(
      ...forAll('start', A),
      wait(5000),
      { kind: 'cut-off', agent: A },
      wait(15_000),
      ...deregistrations,
      ...forAll('start', 'gateway'),
      wait(5000),
      { kind: 'return', agent: A },
    );
    expect(new Set(statuses.values())).toEqual(new Set([200]));
    expect(entries.map((entry) => entry.id).sort()).toEqual(IDS);
    const successors = IDS.map((_, i) => addressOf(IDS.length + i + 1));
    expect(new Set(entries.flatMap(({ address, isPassing }) => (isPassing ? address : [])))).toEqual(
      new Set(successors),
    );
  });

  test.each(['kill', 'leave'] as const)(
    'an ID that moves after %s stays passing when the agent starts',
    async (kind) => {
      const { entries } = await run(
        { kind: 'start', id, via: A },
        wait(5000),
        { kind, agent: A },
        wait(15_000),
        { kind: 'start', id, via: 'gateway' },
        wait(10_000),
        { kind: 'return', agent: A },
      );
      expect(entries).toMatchObject([{ address: addressOf(2), isPassing: true }]);
    },
  );

  test('an instance that registers again has one copy afterwards, which takes maintenance and a patch', async () => {
    const { entries, statuses } = await run(
      { kind: 'start', id, via: A },
      wait(5000),
      { kind: 'leave', agent: A },
      wait(10_000),
      { kind: 'register', id, via: 'gateway' },
      wait(5000),
      { kind: 'return', agent: A },
      wait(SETTLE_MS + 5000),
      { kind: 'enter-maintenance', id, via: 'gateway' },
      { kind: 'patch', id, via: 'gateway' },
    );
    expect([...statuses.values()]).toEqual([200, 200, 200, 200]);
    expect(entries).toMatchObject([{ address: addressOf(1), isInMaintenance: true, revision: 1 }]);
  });
});

test('a registration right after the death of its agent is not acknowledged beside the former instance', async () => {
  const { entries, statuses } = await run(
    { kind: 'start', id, via: A },
    wait(5000),
    { kind: 'kill', agent: A },
    { kind: 'start', id, via: 'gateway' },
    wait(35_000),
    { kind: 'return', agent: A },
  );
  const [, status] = statuses.values();
  expect(entries).toMatchObject([status === 200 ? { address: addressOf(2), isPassing: true } : { id }]);
});

test("what an agent had before it was rebuilt does not make its successor's instances ambiguous", async () => {
  const { entries, statuses } = await run(
    ...forAll('start', A),
    wait(5000),
    { kind: 'leave', agent: A },
    wait(10_000),
    { kind: 'rebuild', agent: A },
    wait(SETTLE_MS + 5000),
    ...forAll('start', 'gateway'),
    wait(5000),
    ...forAll('deregister', 'gateway'),
  );
  expect([...statuses.values()]).toEqual(Array(3 * IDS.length).fill(200));
  expect(entries).toEqual([]);
});

describe("a caller's token", () => {
  test.each(['gateway', 'gateway2'])(
    'reaches no unlisted agent of a floating service through %s',
    async (via) => {
      const { leaks, statuses } = await run(
        ...forAll('start', via),
        ...forAll('start', via, WITH_TTL),
        wait(12_000),
        ...forAll('enter-maintenance', via),
        ...forAll('patch', via),
        ...forAll('deregister', via),
        ...forAll('deregister', via),
      );
      expect([...statuses.values()].sort()).toEqual([
        ...Array(4 * IDS.length + WITH_TTL.length).fill(200),
        ...IDS.map(() => 404),
      ]);
      expect(leaks).toEqual([]);
    },
  );

  test('reaches no client agent when it lists all instances', async () => {
    const { leaks } = await run({ kind: 'start', id, via: B }, wait(5000), { kind: 'list', via: 'gateway' });
    expect(leaks).toEqual([]);
  });

  test('does not reach an agent at which another team has taken its ID', async () => {
    const squat: Step = { kind: 'squat', id, via: B };
    const { leaks, statuses } = await run(squat, wait(5000), { kind: 'start', id, via: 'gateway' });
    expect(statuses.get(squat)).toBe(200);
    expect(leaks).toEqual([]);
  });
});
