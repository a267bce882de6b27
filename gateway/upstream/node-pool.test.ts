import { beforeEach, describe, expect, test } from 'vitest';
import { SeededRandom } from '../../shared/testing/simulated-env.ts';
import type { Preference } from '../http/request-kind.ts';
import { retryAtMs } from './circuit-breaker.ts';
import { MAX_REQUESTS_PER_AGENT, NodePool } from './node-pool.ts';
import type { ListedAgent } from './pool-listing.ts';

const url = (name: string) => `http://${name}:8500`;
const agent = (name: string, changes: Partial<ListedAgent> = {}): ListedAgent => ({
  name,
  role: name.startsWith('c') ? 'client' : 'server',
  isAlive: true,
  url: url(name),
  isLeader: name === 's1',
  ...changes,
});

const INFINITE = Number.POSITIVE_INFINITY;
let pool: NodePool;

const list = (agents: Parameters<NodePool['apply']>[0]) => pool.apply(agents, 0);

beforeEach(() => {
  pool = new NodePool([url('s1')], new SeededRandom(1));
  list(['s1', 's2', 's3', 'c1', 'c2'].map((name) => agent(name)));
});

const node = (name: string) => {
  const found = pool.byName(name);
  if (found === undefined) throw new Error(name);
  return found;
};
const pick = (prefer: Preference, tried: readonly string[] = [], nowMs = 0) =>
  pool.pick(prefer, new Set(tried.map(node)), nowMs, INFINITE)?.name;

describe('agent selection', () => {
  test('the leader, then other servers, then clients', () => {
    expect(pick({ kind: 'leader' })).toBe('s1');
    expect(pick({ kind: 'leader' }, ['s1'])).toMatch(/^s[23]$/);
    expect(pick({ kind: 'leader' }, ['s1', 's2', 's3'])).toMatch(/^c/);
    expect(pick({ kind: 'leader' }, ['s1', 's2', 's3', 'c1', 'c2'])).toBeUndefined();
  });

  test('the less loaded of two', () => {
    for (const name of ['s1', 's2', 's3', 'c1']) node(name).outstanding = 50;
    const picks = Array.from({ length: 200 }, () => pick({ kind: 'any' }));
    expect(picks.filter((name) => name === 'c2').length).toBeGreaterThan(50);
  });

  test('any server when preferred, however busy, or a client if there is none', () => {
    for (const name of ['s1', 's2', 's3']) node(name).outstanding = 50;
    const picks = Array.from({ length: 100 }, () => pick({ kind: 'server' }));
    expect(new Set(picks)).toEqual(new Set(['s1', 's2', 's3']));
    expect(pick({ kind: 'server' }, ['s1', 's2', 's3'])).toMatch(/^c/);
  });

  test('a client when preferred, or a server if there is none', () => {
    expect(pick({ kind: 'client' })).toMatch(/^c/);
    expect(pick({ kind: 'client' }, ['c1', 'c2'])).toMatch(/^s/);
  });

  test("a stable choice is unaffected by other agents' failures", () => {
    const chosen = pick({ kind: 'stable', key: 'k' }) ?? '';
    expect(chosen).toMatch(/^s/);
    const rest = ['s1', 's2', 's3', 'c1', 'c2'].filter((name) => name !== chosen);
    pool.note(node(rest[0] ?? ''), 'broken', 0);
    expect(pick({ kind: 'stable', key: 'k' })).toBe(chosen);
  });

  test('only the named agent, without fallback', () => {
    expect(pick({ kind: 'only', url: url('c2') })).toBe('c2');
    expect(pick({ kind: 'only', url: url('c2') }, ['c2'])).toBeUndefined();
    expect(pick({ kind: 'only', url: 'http://elsewhere' })).toBeUndefined();
  });

  test('skips agents at their blocking query limit', () => {
    node('s1').blockingQueries = 3;
    expect(pool.pick({ kind: 'leader' }, new Set(), 0, 3)?.name).not.toBe('s1');
    for (const each of pool.nodes()) each.blockingQueries = 3;
    expect(pool.pick({ kind: 'leader' }, new Set(), 0, 3)).toBeUndefined();
  });
});

describe('health', () => {
  test('ejection backs off with each failure and ends on success', () => {
    pool.note(node('s1'), 'broken', 0);
    const until = () => retryAtMs(node('s1').circuit);
    expect(until()).toBeGreaterThanOrEqual(400);
    expect(until()).toBeLessThanOrEqual(600);
    expect(pick({ kind: 'leader' })).not.toBe('s1');
    expect(pick({ kind: 'leader' }, [], 700)).toBe('s1');
    for (let i = 0; i < 20; i++) pool.note(node('s1'), 'broken', 0);
    expect(until()).toBeLessThanOrEqual(36_000);
    pool.note(node('s1'), 'answered', 5);
    expect(pick({ kind: 'leader' }, [], 5)).toBe('s1');
  });

  test('one trial request is allowed after the backoff', () => {
    pool.note(node('s1'), 'broken', 0);
    expect(pool.dueForTrial(300)).toEqual([]);
    expect(pool.dueForTrial(700)).toEqual([node('s1')]);
    pool.note(node('s1'), 'trial', 700);
    expect(pick({ kind: 'leader' }, [], 700)).not.toBe('s1');
    pool.note(node('s1'), 'answered', 800);
    expect(pick({ kind: 'leader' }, [], 800)).toBe('s1');
  });

  test('a blocking query avoids an ejected agent until a trial has succeeded', () => {
    const pickBlocking = (nowMs) => pool.pick({ kind: 'leader' }, new Set(), nowMs, 100)?.name;
    pool.note(node('s1'), 'broken', 0);
    expect(pick({ kind: 'leader' }, [], 700)).toBe('s1');
    expect(pickBlocking(700)).toMatch(/^s[23]$/);
    pool.note(node('s1'), 'answered', 800);
    expect(pickBlocking(800)).toBe('s1');
  });

  test('three consecutive timeouts eject an agent', () => {
    for (const nowMs of [1, 2]) pool.note(node('s1'), 'silent', nowMs);
    pool.note(node('s1'), 'answered', 3);
    for (const nowMs of [4, 5]) pool.note(node('s1'), 'silent', nowMs);
    expect(pick({ kind: 'leader' }, [], 5)).toBe('s1');
    pool.note(node('s1'), 'silent', 6);
    expect(pick({ kind: 'leader' }, [], 6)).not.toBe('s1');
  });

  test('at most a third of the pool is ejected for latency', () => {
    expect(pool.note(node('s2'), 'slow', 0)).toBe(true);
    expect(pool.note(node('s3'), 'slow', 0)).toBe(false);
    pool.note(node('s2'), 'answered', 10);
    expect(pool.usable(10).map(({ name }) => name)).not.toContain('s2');
    pool.note(node('s2'), 'trial', 700);
    pool.note(node('s2'), 'answered', 710);
    expect(pool.usable(710).map(({ name }) => name)).toContain('s2');
  });

  test('skips agents at their request limit', () => {
    node('s1').outstanding = MAX_REQUESTS_PER_AGENT;
    expect(pick({ kind: 'leader' })).not.toBe('s1');
    node('s1').blockingQueries = 1;
    expect(pick({ kind: 'leader' })).toBe('s1');
  });

  test('a recovered agent ramps up slowly', () => {
    pool.note(node('c1'), 'broken', 0);
    pool.note(node('c1'), 'answered', 1000);
    for (const name of ['s1', 's2', 's3']) node(name).blockingQueries = 9;
    const share = (nowMs: number) => {
      node('c2').outstanding = 2;
      const picks = Array.from({ length: 100 }, () => pool.pick({ kind: 'any' }, new Set(), nowMs, 9)?.name);
      return picks.filter((name) => name === 'c1').length;
    };
    expect(share(1100)).toBe(0);
    expect(share(11_000)).toBe(100);
  });

  test('when all agents are ejected, the one with the earliest retry time is used', () => {
    for (const each of pool.nodes()) pool.note(each, 'broken', 0);
    pool.note(node('s1'), 'broken', 0);
    expect(pick({ kind: 'leader' })).not.toBe('s1');
    expect(pick({ kind: 'leader' })).toBeDefined();
  });
});

describe('listings', () => {
  test('agents are added and removed, but seeds remain as a fallback', () => {
    expect(list([agent('s2'), agent('s3', { isLeader: true })]).toSorted()).toEqual(
      [url('c1'), url('c2')].toSorted(),
    );
    expect(pool.leader(0)?.name).toBe('s3');
    expect(pool.nodes().map((node) => node.url)).toEqual([url('s1'), url('s2'), url('s3')]);
    expect(pool.usable(0).map(({ name }) => name)).toEqual(['s2', 's3']);
  });

  test('an agent is dead if listed as failed and not alive at another address', () => {
    const living = ['s2', 's3', 'c1'].map((name) => agent(name));
    const moved = agent('c1', { url: 'http://c1:9500' });
    list([...living, agent('c2', { isAlive: false })]);
    expect(pool.dead().map(({ name }) => name)).toEqual(['c2']);
    list([...living.slice(0, 2), moved, agent('c1', { isAlive: false }), agent('s1', { isAlive: false })]);
    expect(pool.dead().map(({ name }) => name)).toEqual(['s1']);
    // An unlisted seed address may now belong to any agent.
    list(living);
    expect(pool.dead()).toEqual([]);
  });

  test('reads on an agent that is reported dead are aborted', () => {
    let abandoned = 0;
    node('s1').abandon.add(() => abandoned++);
    list([agent('s1', { isAlive: false }), agent('s2')]);
    list([agent('s1', { isAlive: false }), agent('s2')]);
    expect(abandoned).toBe(1);
    expect(pool.leader(0)).toBeUndefined();
  });

  test('agents without an HTTP address are ignored', () => {
    list([agent('s1'), agent('s9', { url: '' })]);
    expect(pool.byName('s9')).toBeUndefined();
  });

  test('services are placed on clients, or on servers if there are none', () => {
    expect(pool.owners(0).map(({ name }) => name)).toEqual(['c1', 'c2']);
    list([agent('s1'), agent('s2')]);
    expect(pool.owners(0).map(({ name }) => name)).toEqual(['s1', 's2']);
  });

  test('a client remains an owner during a trial request', () => {
    const owners = (nowMs: number) => pool.owners(nowMs).map(({ name }) => name);
    pool.note(node('c1'), 'broken', 0);
    expect(owners(1)).toEqual(['c2']);
    pool.note(node('c1'), 'trial', 1000);
    expect(pool.usable(1001)).not.toContain(node('c1'));
    expect(owners(1001)).toEqual(['c1', 'c2']);
    pool.note(node('c1'), 'broken', 1002);
    expect(owners(1003)).toEqual(['c2']);
  });
});

test('a token goes to a configured load balancer once the servers are ejected, and never to other clients', () => {
  pool = new NodePool([url('balancer')], new SeededRandom(1));
  list(['s1', 's2', 'c1'].map((name) => agent(name)));
  for (const name of ['s1', 's2']) pool.note(node(name), 'broken', 0);
  const confidential = (tried) =>
    pool.pick({ kind: 'any' }, new Set(tried), 0, INFINITE, { isConfidential: true, minLevel: 0 })?.url;
  expect(confidential([])).toBe(url('balancer'));
  expect(confidential(pool.nodes().filter(({ name }) => name !== 'c1'))).toBeUndefined();
  expect(pick({ kind: 'any' })).toBe('c1');
});
