/**
 * Interoperability with a real Serf agent (Debian's `serf`, or `SERF_BIN`). Skipped if none is installed.
 *
 * @module-tag e2e
 */

import { afterEach, describe, expect, it } from 'vitest';
import { realEnv } from '../../shared/env.ts';
import { eventuallyHolds } from '../../shared/testing/eventually.ts';
import { SHORT_TIMERS, type TestPool, testConfig, testPool } from './testing/pool-fixture.ts';
import { findSerf, type SerfAgent, startSerf } from './testing/serf-agent.ts';
import type { GossipConfig } from './types.ts';

const binary = findSerf();
const pools: TestPool[] = [];
const agents: SerfAgent[] = [];

afterEach(async () => {
  await Promise.all(pools.splice(0).map(({ pool }) => pool.shutdown()));
  await Promise.all(agents.splice(0).map((agent) => agent.kill('SIGKILL')));
});

async function ours(name: string, host: string, overrides: Partial<GossipConfig> = {}): Promise<TestPool> {
  const member = testPool(testConfig(name, { bindAddress: host, ...overrides }), realEnv);
  pools.push(member);
  await member.pool.start();
  return member;
}

async function theirs(name: string, host: string, flags: readonly string[] = []): Promise<SerfAgent> {
  const agent = await startSerf(binary ?? 'serf', name, host, flags);
  agents.push(agent);
  return agent;
}

const addressOf = ({ pool }: TestPool): string => `${pool.localMember().address}:${pool.localMember().port}`;

/** Columns are padded differently from version to version. */
const squeezed = (text: string): string => text.replaceAll(/\s+/g, ' ');

const KEY = Buffer.from(Uint8Array.from({ length: 32 }, (_, i) => i + 1));

describe.skipIf(binary === undefined)('with a real Serf agent', () => {
  it.each([
    ['in the clear', []],
    ['encrypted', [KEY]],
  ])('joins in both directions, %s', async (_, keys) => {
    const flags = keys.map((key) => `-encrypt=${key.toString('base64')}`);
    const s1 = await theirs('s1', '127.0.0.11', [...flags, '-tag', 'role=serf']);
    const p1 = await ours('p1', '127.0.0.12', { keys });
    expect(await p1.pool.join([s1.address], true)).toBe(1);
    const p2 = await ours('p2', '127.0.0.13', { keys });
    expect(await s1.command('join', addressOf(p2))).toContain(
      'Successfully joined cluster by contacting 1 nodes.',
    );
    const all = { s1: 'alive', p1: 'alive', p2: 'alive' };
    await eventuallyHolds(async () => {
      expect(await s1.statuses()).toEqual(all);
      expect(p1.statuses()).toEqual(all);
      expect(p2.statuses()).toEqual(all);
    });
    const seen = p2.pool.members().find((member) => member.name === 's1');
    expect(seen).toMatchObject({
      tags: { role: 'serf' },
      port: Number(s1.address.split(':')[1]),
      versions: [1, 5, 2, 2, 5, 5],
    });
    const detail = JSON.parse(await s1.command('members', '-format=json', '-name=p1', '-detailed'));
    expect(detail.members[0]).toMatchObject({
      tags: { role: 'node', dc: 'dc1', id: 'id-of-p1' },
      protocol: { max: 5, min: 2, version: 4 },
    });
  });

  it('events, tags and distances', async () => {
    const s1 = await theirs('s1', '127.0.0.11');
    const p1 = await ours('p1', '127.0.0.12');
    const p2 = await ours('p2', '127.0.0.13');
    await p1.pool.join([s1.address], true);
    await p2.pool.join([s1.address], true);
    await s1.command('event', 'deploy', 'v1');
    await eventuallyHolds(() => {
      for (const { events } of [p1, p2]) {
        const user = events.filter((event) => event.kind === 'user');
        expect(user).toMatchObject([{ name: 'deploy', payload: new TextEncoder().encode('v1') }]);
      }
    });
    p1.pool.fireEvent('rollback', new TextEncoder().encode('v0'), false);
    await eventuallyHolds(() => expect(s1.output()).toContain('agent: Received event: user-event: rollback'));

    p1.pool.setTags({ role: 'other', long: 'x'.repeat(100) });
    await eventuallyHolds(async () =>
      expect(await s1.command('members')).toContain(`long=${'x'.repeat(100)}`),
    );
    await s1.command('tags', '-set', 'color=red');
    await eventuallyHolds(() =>
      expect(p2.pool.members().find((member) => member.name === 's1')?.tags).toEqual({ color: 'red' }),
    );

    await eventuallyHolds(async () =>
      expect(await s1.command('rtt', 'p1')).toMatch(/Estimated p1 <-> s1 rtt: /),
    );
    await eventuallyHolds(() => expect(p1.pool.coordinateOf('s1')?.Vec).toHaveLength(8));
    expect(s1.output()).not.toMatch(/\[(ERR|WARN)\]/);
  });

  it('failures and departures on both sides', async () => {
    // The local profile sends a broadcast to only two of the three peers, and no push/pull repairs a missed prune.
    const s1 = await theirs('s1', '127.0.0.11', ['-profile=lan']);
    const s2 = await theirs('s2', '127.0.0.14', ['-profile=lan', '-join', s1.address]);
    const p1 = await ours('p1', '127.0.0.12');
    const p2 = await ours('p2', '127.0.0.13');
    await p1.pool.join([s1.address], true);
    await p2.pool.join([s1.address], true);
    await eventuallyHolds(() =>
      expect(p1.statuses()).toEqual({ s1: 'alive', s2: 'alive', p1: 'alive', p2: 'alive' }),
    );
    await eventuallyHolds(async () => expect((await s2.statuses()).p2).toBe('alive'));
    await p2.pool.shutdown();
    for (const serf of [s1, s2])
      await eventuallyHolds(async () => expect((await serf.statuses()).p2).toBe('failed'));
    await eventuallyHolds(() => expect(p1.statuses().p2).toBe('failed'));
    // An intent is ignored unless its Lamport time is later than the member's join.
    await eventuallyHolds(async () =>
      expect(JSON.parse(await s1.command('info', '-format=json')).serf.member_time).toBe(
        p1.pool.stats().member_time,
      ),
    );
    await s1.command('force-leave', '-prune', 'p2');
    await eventuallyHolds(() => expect(p1.statuses().p2).toBeUndefined());
    await s2.kill('SIGKILL');
    await eventuallyHolds(() => expect(p1.statuses().s2).toBe('failed'));
    await eventuallyHolds(async () => expect((await s1.statuses()).s2).toBe('failed'));
    await p1.pool.forceLeave('s2', false);
    await eventuallyHolds(async () => expect((await s1.statuses()).s2).toBe('left'));
    await p1.pool.leave();
    await eventuallyHolds(async () => expect((await s1.statuses()).p1).toBe('left'));
  });

  it('a Serf agent that leaves gracefully is marked as left', async () => {
    const s1 = await theirs('s1', '127.0.0.11');
    // A push/pull while a Serf agent leaves makes peers ignore its leave intent (Proconsul's state avoids
    // this). That race is rare at the real interval but common at one second, and is not under test here.
    const timers = { ...SHORT_TIMERS, pushPullIntervalMs: 600_000 };
    const p1 = await ours('p1', '127.0.0.12', { timers });
    await p1.pool.join([s1.address], true);
    await s1.command('leave');
    await eventuallyHolds(() => expect(p1.statuses()).toEqual({ s1: 'left', p1: 'alive' }));
    const ourLog = p1.records.map(({ timeMs, message }) => `${timeMs} ${message}`);
    expect(p1.named('member-failed'), `${s1.output()}\n${ourLog.join('\n')}`).toEqual([]);
  });

  it('queries and keys', async () => {
    const s1 = await theirs('s1', '127.0.0.11', [`-encrypt=${KEY.toString('base64')}`]);
    const p1 = await ours('p1', '127.0.0.12', { keys: [KEY] });
    const p2 = await ours('p2', '127.0.0.13', { keys: [KEY] });
    await p1.pool.join([s1.address], true);
    await p2.pool.join([s1.address], true);
    await eventuallyHolds(async () => expect(Object.keys(await s1.statuses())).toHaveLength(3));
    const reached = await s1.command('reachability', '-verbose');
    expect(reached).toContain("Ack from 'p1'");
    expect(reached).toContain("Ack from 'p2'");

    const second = Buffer.alloc(32, 9).toString('base64');
    expect(await s1.command('keys', `-install=${second}`)).toContain('Successfully installed key!');
    expect(squeezed(await s1.command('keys', '-list'))).toContain(`${second} [3/3]`);
    expect(await s1.command('keys', `-use=${second}`)).toContain('Successfully changed primary key!');
    expect(await s1.command('keys', `-remove=${KEY.toString('base64')}`)).toContain('Successfully removed');
    const listed = squeezed(await s1.command('keys', '-list'));
    expect(listed).toContain(`${second} [3/3]`);
    expect(listed).not.toContain(KEY.toString('base64'));
  });
});
