import { expect, test } from 'vitest';
import { sleep } from '../env.ts';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { ACTIVE_MS, CallerTable, httpLaneKind } from './caller-table.ts';

/** A server that works on one request at a time, in order, behind a network. */
function model(server: { costMs: number; delayMs: number }) {
  const { clock } = simulatedEnv(1);
  const table = new CallerTable(clock);
  const served = { hog: 0, other: 0 };
  let freeMs = 0;
  const call = async (token: string, { operation = 'put', timeoutMs = 0 } = {}) => {
    const startMs = clock.monotonicMs();
    const ticket = table.enter(table.of(token, 'address'), operation, 'plain');
    if (timeoutMs > 0) clock.setTimer(timeoutMs, () => ticket?.leave('abandoned'));
    if ((await ticket?.turn) === false) return timeoutMs;
    freeMs = Math.max(freeMs, clock.monotonicMs()) + server.costMs;
    await sleep(clock, freeMs + server.delayMs - clock.monotonicMs());
    if (ticket?.state !== 'left') served[token]++;
    ticket?.leave('done');
    return clock.monotonicMs() - startMs;
  };
  const flood = (connections: number, options = {}) => {
    const loop = () => call('hog', options).then(() => void loop());
    for (let i = 0; i < connections; i++) void loop();
  };
  /** @returns the highest latency of ten requests per second */
  const probe = async (seconds: number, token = 'other', options = {}) => {
    const latencies = Array(10 * seconds).fill(Number.POSITIVE_INFINITY);
    for (const i of latencies.keys()) {
      void call(token, options).then((ms) => latencies.splice(i, 1, ms));
      await clock.advanceAsync(100);
    }
    return Math.max(...latencies);
  };
  const enter = (count: number, kind = 'plain') =>
    Array.from({ length: count }, () => table.enter(table.of('hog', 'address'), 'put', kind));
  return { clock, table, served, flood, probe, enter };
}

const waiting = (tickets) => tickets.filter((ticket) => ticket?.state === 'waiting').length;

test.each([
  { costMs: 0.5, delayMs: 2 },
  { costMs: 1, delayMs: 30 },
  { costMs: 10, delayMs: 1 },
])('a flood keeps the server busy without delaying another caller: %o', async (server) => {
  const { flood, probe, served } = model(server);
  await probe(1);
  flood(1000);
  await probe(1);
  expect(await probe(2)).toBeLessThan(100);
  expect((served.hog + served.other) * server.costMs).toBeGreaterThan(0.9 * 3000);
});

test('a caller that is alone is not queued, until another arrives', async () => {
  const { clock, flood, probe, enter } = model({ costMs: 1, delayMs: 1 });
  await probe(1);
  await clock.advanceAsync(ACTIVE_MS);
  expect(waiting(enter(1000))).toBe(0);
  flood(500);
  expect(await probe(2)).toBeGreaterThan(100);
  expect(await probe(1)).toBeLessThan(40);
});

test("a caller's renewals pass its own puts", async () => {
  const { flood, probe } = model({ costMs: 1, delayMs: 1 });
  await probe(1);
  flood(1000);
  expect(await probe(1, 'hog', { operation: 'renew' })).toBeLessThan(40);
});

test('a caller with a few requests is never queued, even after they have been slow', async () => {
  const server = { costMs: 1, delayMs: 1 };
  const { probe, enter } = model(server);
  await probe(1);
  await probe(1, 'hog');
  server.delayMs = 90;
  await probe(2, 'hog');
  expect(waiting(enter(8))).toBe(0);
});

test('throughput recovers when the network becomes slower', async () => {
  const server = { costMs: 1, delayMs: 1 };
  const { flood, probe, served } = model(server);
  await probe(1);
  flood(1000);
  await probe(1);
  server.delayMs = 80;
  await probe(2);
  const before = served.hog;
  await probe(1);
  expect(served.hog - before).toBeGreaterThan(900);
});

test('a caller whose timeout is shorter than its queue is still served, and delays no other', async () => {
  const { clock, flood, probe, served } = model({ costMs: 5, delayMs: 1 });
  await probe(1);
  for (let i = 0; i < 200; i++) clock.setTimer(i, () => flood(1, { timeoutMs: 200 }));
  expect(await probe(2)).toBeLessThan(100);
  expect(served.hog).toBeGreaterThan(250);
});

test('requests that hang, as without a leader, do not hold up the queue', async () => {
  const { clock, probe, enter } = model({ costMs: 1, delayMs: 1 });
  await probe(1);
  const tickets = enter(1000);
  expect(waiting(tickets)).toBeGreaterThan(900);
  await clock.advanceAsync(2100);
  expect(waiting(tickets)).toBe(0);
});

test('thousands of watchers open within moments, and stay open', async () => {
  const { clock, probe, enter } = model({ costMs: 1, delayMs: 1 });
  await probe(1);
  const tickets = enter(7000, 'watch');
  expect(waiting(tickets)).toBeGreaterThan(6900);
  await clock.advanceAsync(50);
  expect(waiting(tickets)).toBe(0);
});

test('blocking queries with a short wait open more slowly, but all open', async () => {
  const { clock, probe, enter } = model({ costMs: 1, delayMs: 1 });
  await probe(1);
  const [watches, polls] = [enter(7000, 'watch'), enter(7000, 'poll')];
  while (waiting(watches) > 0) await clock.advanceAsync(1);
  expect(waiting(polls)).toBeGreaterThan(3500);
  await clock.advanceAsync(200);
  expect(waiting(polls)).toBe(0);
});

test('the first caller by each measure is reported, even among a flood of new tokens', () => {
  const table = new CallerTable(simulatedEnv(1).clock);
  table.count('requests', 'a', 500, 0);
  table.count('bytes', 'a', 2, 1e6);
  table.of('watchers', 'a').watchers = 3;
  for (let i = 0; i < 25_000; i++) table.count(`random ${i}`, 'a', 1, 1);
  const tokens = () => table.takeBusiest().map(({ token }) => token);
  expect(tokens()).toEqual(expect.arrayContaining(['requests', 'bytes', 'watchers']));
  expect(tokens()).toEqual(['watchers']);
});

test.each([
  ['GET', '/v1/kv/a?recurse&index=7', 0, 'watch'],
  ['GET', '/v1/kv/a?index=0&dc=', 0, 'plain'],
  ['GET', '/v1/kv/a?index=7&wait=1s', 0, 'poll'],
  ['GET', '/v1/kv/a?index=7&wait=120000ms', 0, 'watch'],
  ['PUT', '/v1/kv/a?index=7', 0, 'plain'],
  ['GET', '/v1/kv/a?recurse', 0, 'bulk'],
  ['PUT', '/v1/kv/a', 100_000, 'bulk'],
  ['GET', '/v1/catalog/nodes?filter=x', 0, 'filtered'],
  ['GET', '/v1/kv/a?stale=', 0, 'stale'],
  ['GET', '/v1/kv/a?dc=dc2', 0, 'remote'],
])('%s %s with %d bytes is %s', (method, target, bytes, kind) => {
  expect(httpLaneKind(method, target, bytes)).toBe(kind);
});

test('an idle caller is forgotten within two minutes, unless it has unreported or open requests', async () => {
  const { clock } = simulatedEnv(1);
  const table = new CallerTable(clock);
  const enter = (token) => table.enter(table.of(token, 'address'), 'put', 'plain');
  const callers = ['done', 'unreported', 'open'].map((token) => table.of(token, 'address'));
  enter('other');
  enter('done').leave('done');
  enter('open');
  table.count('unreported', 'address', 1, 0);
  await clock.advance(120_000);
  enter('other');
  expect(callers.map((each) => table.of(each.token, 'address') === each)).toEqual([false, true, true]);
});
