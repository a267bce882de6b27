import { expect, test } from 'vitest';
import { MemberReport } from '../../../shared/model/member-report.ts';
import { TRUSTED } from '../../acl/caller.ts';
import { readJson } from '../../lib/go-json.ts';
import { raiseClusterLevel } from '../../state/cluster-level.ts';
import { clientTags, FakeLan, fakeMember } from '../testing/fake-gossip.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { MemberReports } from './member-reports.ts';

const COUNTS = { intervalMs: 30_000, gateways: [], callers: { periodMs: 30_000, busiest: [] } };

function leader() {
  const [harness, lan] = [new Harness(), new FakeLan()];
  const { env, store } = harness;
  raiseClusterLevel(store.tables, 7);
  lan.set(fakeMember('n1', clientTags('n1')));
  const propose = async (command) => harness.apply(command);
  const reports = new MemberReports(
    fakeLeaderContext({ env, lan: lan.pool('n1'), tables: () => store.tables, propose }),
  );
  return {
    reports,
    send: (name: string, kinds: string[], rest = {}) =>
      reports.receive('gateway', { name, conditions: kinds.map((kind) => ({ kind })), ...rest }),
    async listAfter(seconds: number) {
      await env.clock.advanceAsync(seconds * 1000);
      return reports.conditions().map(({ Gateway, Kind }) => `${Gateway} ${Kind}`);
    },
  };
}

test('every gateway with a condition is listed once, and a healthy process hides no other', async () => {
  const { listAfter, send } = leader();
  for (const name of ['a#1/3', 'a#2/3', 'b', 'c']) await send(name, ['certificate-ends']);
  await send('a#3/3', [], { presence: 'running' });
  expect(await listAfter(0)).toEqual(['a certificate-ends', 'b certificate-ends', 'c certificate-ends']);
});

test('a state lasts 30 s and an event a day, and neither makes the leader expect reports', async () => {
  const { listAfter, send } = leader();
  await send('g', ['log-lines-lost', 'held-requests']);
  expect([await listAfter(30), await listAfter(1), await listAfter(86_369), await listAfter(1)]).toEqual([
    ['g log-lines-lost', 'g held-requests'],
    ['g held-requests'],
    ['g held-requests'],
    [],
  ]);
});

test('a shutdown ends states but not events, and late counts do not undo it', async () => {
  const { listAfter, send } = leader();
  await send('g', ['agent-unreachable', 'held-requests'], { presence: 'running' });
  await send('g', [], { presence: 'stopped' });
  await send('g', [], { counts: COUNTS });
  expect([await listAfter(0), await listAfter(60)]).toEqual([['g held-requests'], ['g held-requests']]);
});

test("unknown kinds, the leader's own kinds and an agent's claims about gateways are ignored", async () => {
  const { listAfter, reports, send } = leader();
  await send('g', ['from-the-future', 'constructor', 'missing']);
  await reports.receive('agent', {
    name: 'n1',
    presence: 'running',
    conditions: [{ kind: 'held-requests' }],
  });
  expect([await listAfter(0), await listAfter(60)]).toEqual([[], []]);
});

test('a flood of one condition is bounded, and evicts no other', async () => {
  const { listAfter, send } = leader();
  await send('g', ['certificate-ended']);
  for (let i = 0; i < 1000; i++) await send(String(i).padEnd(5000, 'x'), ['held-requests']);
  const listed = await listAfter(0);
  expect(listed).toContain('g certificate-ended');
  expect(listed.length).toBeLessThan(500);
});

test("a report without lookups closes only the gap in callers, and a gateway's processes have one clock", async () => {
  const { reports, send } = leader();
  await reports.receive('agent', { name: 'n1', wallMs: 1, counts: COUNTS });
  for (const name of ['g#1/2', 'g#2/2']) await send(name, [], { wallMs: 1 });
  expect((await reports.load(TRUSTED)).Gaps).toEqual([]);
  expect((await reports.consumers.list('', TRUSTED)).Gaps).toEqual([expect.stringContaining('(n1)')]);
  expect(
    reports
      .clocks(TRUSTED)
      .map(({ Name }) => Name)
      .sort(),
  ).toEqual(['g', 'n1']);
});

test.each([
  [[], false],
  [undefined, true],
  [null, true],
])('whether a gateway that sends the lookups %j over HTTP leaves a gap', async (lookups, hasGap) => {
  const { reports } = leader();
  await reports.receive('agent', { name: 'n1', counts: { ...COUNTS, gateways: ['g'], lookups: [] } });
  const body = JSON.stringify({ name: 'g', counts: { ...COUNTS, lookups } });
  await reports.receive('gateway', readJson(Buffer.from(body), MemberReport));
  expect((await reports.consumers.list('', TRUSTED)).Gaps.length > 0).toBe(hasGap);
});
