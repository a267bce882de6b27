/**
 * Each workload runs twice, with sharing on and off. SHARING_SEEDS=1000 runs more of them.
 *
 * @module-tag long
 */

import { expect, test } from 'vitest';
import { NOTABLE_WAIT_MS, OVERLOAD_MS } from '../../../shared/load/limits.ts';
import { runTwin } from './twin.ts';
import { generateWorkload, OPERATIONS } from './workloads.ts';

const TIMEOUT_MS = 3000;

function summary({ requests }, { latenciesMs }, isCounted) {
  const sorted = latenciesMs.filter((_, i) => isCounted(requests[i])).sort((a, b) => a - b);
  return {
    p99Ms: sorted[Math.ceil(0.99 * sorted.length) - 1],
    failed: sorted.filter((ms) => ms > TIMEOUT_MS).length,
  };
}

async function expectNoHarm(workload, reference = 'off') {
  const [on, off] = [await runTwin(workload, 'on'), await runTwin(workload, reference)];
  for (const address of new Set(workload.requests.map((each) => each.address))) {
    const [shared, plain] = [on, off].map((result) =>
      summary(workload, result, (each) => each.address === address),
    );
    expect(shared.failed, address).toBeLessThanOrEqual(plain.failed);
    expect(shared.p99Ms, address).toBeLessThanOrEqual(Math.max(1.1 * plain.p99Ms, plain.p99Ms + 5));
  }
  expect(on.delayedAddresses).toEqual([]);
}

const steady = (address, perSecond, nameOf) =>
  Array.from({ length: 4 * perSecond }, (_, n) => ({
    ...OPERATIONS[nameOf(n)],
    address,
    atMs: (1000 * n) / perSecond,
  }));

const seeds = Array.from({ length: Number(process.env.SHARING_SEEDS ?? 100) }, (_, i) => i + 1);
test.for(seeds)('no caller of workload %i fares worse with sharing', (seed) =>
  expectNoHarm(generateWorkload(seed)),
);

test.each([
  [120, 'filtered', 'cached', 40, 1],
  [1700, 'read', 'cached', 100, 1],
  [1100, 'put', 'read', 0.2, 30],
  [38, 'upload', 'read', 100, 30],
  [1700, 'absentName', 'cachedName', 30, 1],
])(
  '%i requests per second, %s with a tenth %s, are as fast as without any queue',
  (rate, usual, rare, roundTripMs, diskMs) => {
    const requests = [
      ...steady('proxy', rate, (n) => (n % 10 === 0 ? rare : usual)),
      ...steady('other', 1, () => 'read'),
    ];
    return expectNoHarm({ roundTripMs, diskMs, requests }, 'unqueued');
  },
);

test.each([
  [2000, 'filtered', 'put'],
  [400, 'long', 'long'],
  [150, 'upload', 'put'],
  [6000, 'absentName', 'cachedName'],
])('a flood of %i per second, %s, delays a bystander only without sharing', async (rate, flood, own) => {
  const requests = [...steady('flood', rate, () => flood), ...steady('bystander', 4, () => own)];
  const workload = { roundTripMs: 1, diskMs: 1, requests };
  const [on, off] = [await runTwin(workload, 'on'), await runTwin(workload, 'off')];
  const bystander = (result, fromMs = 0) =>
    summary(workload, result, ({ address, atMs }) => address === 'bystander' && atMs >= fromMs);
  expect(bystander(on).failed).toBe(0);
  expect(bystander(on).p99Ms).toBeLessThan(bystander(off).p99Ms / 10);
  for (const [i, { address, atMs }] of requests.entries())
    if (address === 'bystander')
      expect(on.latenciesMs[i], `at ${atMs} ms`).toBeLessThanOrEqual(off.latenciesMs[i]);
  // A bystander's long reads also wait for each other.
  if (own !== 'long') {
    expect(bystander(on).p99Ms).toBeLessThan(OVERLOAD_MS);
    expect(bystander(on, 1000).p99Ms).toBeLessThan(NOTABLE_WAIT_MS);
  }
  expect(on.delayedAddresses).toEqual(['flood']);
});

test.each(['on', 'off'])("a lone caller's burst leaves time for Raft, with sharing %s", async (mode) => {
  const requests = steady('flood', 500, () => 'filtered').map((each) => ({ ...each, atMs: 0 }));
  const turnMs = async (each) =>
    (await runTwin({ roundTripMs: 1, diskMs: 1, requests }, each)).longestServerTurnMs;
  expect(await turnMs(mode)).toBeLessThan(60);
  expect(await turnMs('unqueued')).toBeGreaterThan(1000);
});
