import { expect, test } from 'vitest';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { CallerTable } from './caller-table.ts';

function model() {
  const { clock } = simulatedEnv(1);
  const table = new CallerTable(clock);
  const order = [];
  const admit = (token, arrival = {}) => table.admit(table.of(token, 'address'), arrival);
  /** Spends its time after several microtasks, as handlers do. */
  const call = async (token, costMs, admission = admit(token)) => {
    if ((await admission.ready) === false) return;
    for (let i = 0; i < 10; i++) await null;
    clock.advance(costMs);
    order.push(token);
    admission.end();
  };
  const burst = (token, count, costMs) =>
    Promise.all(Array.from({ length: count }, () => call(token, costMs)));
  return { clock, table, order, admit, call, burst };
}

test('an overloaded process shares time, not requests, and forgets the debt afterwards', async () => {
  const { burst, order } = model();
  await Promise.all([burst('costly', 200, 10), burst('cheap', 1000, 1)]);
  expect(order.slice(0, 70)).not.toContain('cheap');
  expect(order.slice(100, 650).filter((token) => token === 'cheap')).toHaveLength(500);
  await new Promise(setImmediate);
  await Promise.all([burst('costly', 3, 10), burst('cheap', 1, 1)]);
  expect(order.at(-1)).toBe('cheap');
});

test('a backlog yields to waiting connections, of which each turn accepts one', async () => {
  const { burst, order, table } = model();
  const backlog = burst('watcher', 500, 1);
  for (let turn = 0; turn < 100; turn++) {
    table.scheduler.noteAccepted();
    await new Promise(setImmediate);
  }
  // These turns leave 3 ms for tasks.
  expect(order).toHaveLength(25 + 4);
  await new Promise(setImmediate);
  expect(order).toHaveLength(25 + 4 + 25);
  await backlog;
});

test('a backlog keeps a quarter of the time if other work lengthens the turns that accept', async () => {
  const { burst, clock, order, table } = model();
  const backlog = burst('watcher', 500, 1);
  for (let turn = 0; turn < 100; turn++) {
    clock.advance(9);
    table.scheduler.noteAccepted();
    await new Promise(setImmediate);
  }
  expect(order.length).toBeGreaterThanOrEqual(300);
  expect(order.length).toBeLessThanOrEqual(25 + 300);
  await backlog;
});

test('connections are accepted in time although tasks cause long turns, as their responses do', async () => {
  const { burst, clock, order, table } = model();
  const backlog = burst('watcher', 3000, 1);
  const INTERVAL_MS = 60;
  let [accepted, answered, longestWaitMs] = [0, 0, 0];
  const startMs = clock.monotonicMs();
  while (order.length < 3000) {
    clock.advance(0.1 + 4 * (order.length - answered));
    answered = order.length;
    const waitMs = clock.monotonicMs() - startMs - accepted * INTERVAL_MS;
    if (waitMs >= 0) {
      accepted++;
      table.scheduler.noteAccepted();
    }
    longestWaitMs = Math.max(longestWaitMs, waitMs);
    await new Promise(setImmediate);
  }
  expect(longestWaitMs).toBeLessThan(300);
  await backlog;
});

test('handshakes wait for the rest of their storm, but not for ever', async () => {
  const { clock, table } = model();
  let started = 0;
  const start = () => {
    started++;
    clock.advance(1);
  };
  for (let i = 0; i < 500; i++) void table.scheduler.enqueue(table.of('', ''), 'handshake').ready.then(start);
  const accept = async (connections) => {
    for (let turn = 0; turn < connections; turn++) {
      clock.advance(9);
      table.scheduler.noteAccepted();
      await new Promise(setImmediate);
    }
  };
  await accept(500);
  expect(started).toBeLessThan(20);
  await accept(300);
  expect(started).toBe(500);
});

test('switching sharing off restores the order of arrival', async () => {
  const { burst, order, table } = model();
  const flood = burst('flood', 200, 10);
  await burst('first', 1, 1);
  expect(order.length).toBeLessThan(80);
  table.scheduler.isSharing = false;
  await new Promise(setImmediate);
  await Promise.all([flood, burst('second', 1, 1)]);
  expect(order.at(-1)).toBe('second');
});

test("a caller's small requests share a task, within its bounds and never past a waiting request", () => {
  const started = (count, arrival = {}, before = (_) => undefined) => {
    const site = model();
    site.admit('a');
    before(site);
    return Array.from({ length: count }, () => site.admit('a', arrival)).filter(
      ({ ready }) => ready === undefined,
    ).length;
  };
  expect(started(100)).toBe(15);
  expect(started(3, { bodyBytes: 2000 })).toBe(0);
  expect(started(3, {}, ({ admit }) => void admit('b'))).toBe(0);
  expect(started(3, {}, ({ clock }) => void clock.advance(25))).toBe(0);
});

test('a request that ends in the queue never runs', async () => {
  const { admit, call, order, table } = model();
  const admissions = [admit('b'), admit('a'), admit('b'), admit('a')];
  admissions[1].end();
  await Promise.all(admissions.map((admission, i) => call(i, 1, admission)));
  expect([order, table.scheduler.waiting, table.of('a', 'address').open]).toEqual([[0, 2, 3], 0, 0]);
});

test.each([true, false])(
  'a complete write outlives its client, until the backlog lasts (sharing: %s)',
  async (isSharing) => {
    const { admit, call, clock, order, table } = model();
    table.scheduler.isSharing = isSharing;
    const admissions = ['b', 'a', 'a'].map((token) => admit(token, { isWrite: true }));
    admissions[1].end();
    clock.advance(1000);
    admissions[2].end();
    await Promise.all(admissions.map((admission, i) => call(i, 1, admission)));
    expect([order, table.scheduler.waiting, table.of('a', 'address').open]).toEqual([[0, 1], 0, 0]);
  },
);

test("a burst of uploads waits at once, and another caller's passes it", async () => {
  const { admit, clock, table } = model();
  const burst = Array.from({ length: 100 }, () => admit('a', { bodyBytes: 2 ** 20 }));
  const other = admit('b', { bodyBytes: 2 ** 20 });
  expect([table.scheduler.queued.upload, await other.ready]).toEqual([100 - 32, true]);
  burst[0].end();
  clock.advance(10);
  expect(table.scheduler.queued.upload).toBe(100 - 33);
});

test('the uploads of many callers wait together, but not smaller bodies, and not long for slow senders', async () => {
  const { admit, clock, table } = model();
  const burst = Array.from({ length: 200 }, (_, i) => admit(`caller ${i}`, { bodyBytes: 2 ** 20 }));
  const small = admit('other', { bodyBytes: 60_000 });
  expect([table.scheduler.queued.upload, await small.ready]).toEqual([200 - 64, true]);
  small.end();
  for (const each of burst.slice(0, 60)) void each.bodyReceived();
  clock.advance(6000);
  expect(table.scheduler.queued.upload).toBe(200 - 68);
  burst[0].end();
  clock.advance(20);
  expect(table.scheduler.queued.upload).toBe(200 - 69);
});

test("only a lasting excess of uploads waits, and the caller's renewals pass it", async () => {
  const { admit, call, clock, order, table } = model();
  const upload = () => admit('a', { bodyBytes: 500_000 });
  const first = Array.from({ length: 40 }, upload);
  clock.advance(1000);
  await call('beside slow senders', 1, upload());
  await Promise.all(first.map((each) => each.bodyReceived()));
  clock.advance(1000);
  const [abandoned, late] = [upload(), call('upload', 1, upload())];
  abandoned.end();
  await call('renewal', 1, admit('a', { bodyBytes: 100 }));
  for (const each of first) each.end();
  clock.advance(10);
  await late;
  expect([order, await abandoned.ready]).toEqual([['beside slow senders', 'renewal', 'upload'], false]);
  expect(table.of('a', 'address')).toMatchObject({
    uploadBytes: 0,
    receivedBytes: 0,
    fullSinceMs: undefined,
  });
});

test('the first caller by each measure is reported, even among a flood of new tokens', () => {
  const table = new CallerTable(simulatedEnv(1).clock);
  table.count('requests', 'a', 500, 0);
  table.count('bytes', 'a', 2, 1e6);
  table.admit(table.of('watchers', 'a'), { isWatcher: true });
  for (let i = 0; i < 25_000; i++) table.count(`random ${i}`, 'a', 1, 1);
  const tokens = () => table.takeBusiest().map(({ token }) => token);
  expect(tokens()).toEqual(expect.arrayContaining(['requests', 'bytes', 'watchers']));
  expect(tokens()).toEqual(['watchers']);
});

test('an idle caller is forgotten within two minutes, unless it has unreported or open requests', async () => {
  const { clock } = simulatedEnv(1);
  const table = new CallerTable(clock);
  const enter = (token) => table.admit(table.of(token, 'address'), { isForwarded: true });
  const callers = ['done', 'unreported', 'open'].map((token) => table.of(token, 'address'));
  enter('other');
  enter('done').end();
  enter('open');
  table.count('unreported', 'address', 1, 0);
  await clock.advance(120_000);
  enter('other');
  expect(callers.map((each) => table.of(each.token, 'address') === each)).toEqual([false, true, true]);
});
