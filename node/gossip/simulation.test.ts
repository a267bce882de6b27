/**
 * Whole pools on a simulated network and clock.
 *
 * @module-tag long
 */

import { describe, expect, it, vi } from 'vitest';
import type { Env } from '../../shared/env.ts';
import { SeededRandom, SimulatedClock } from '../../shared/testing/simulated-env.ts';
import { Swim } from './swim/swim.ts';
import { type TestPool, testConfig, testPool } from './testing/pool-fixture.ts';
import { SimulatedNetwork } from './testing/simulated-network.ts';
import type { GossipConfig } from './types.ts';
import { LAN_TIMERS } from './types.ts';

const PORT = 8301;
const hostOf = (i: number): string => `10.0.${i >> 8}.${i & 0xff}`;

class World {
  readonly clock = new SimulatedClock();
  readonly network: SimulatedNetwork;
  readonly pools: TestPool[] = [];
  readonly #seed: number;

  constructor(seed: number) {
    this.#seed = seed;
    this.network = new SimulatedNetwork(this.clock, new SeededRandom(seed));
  }

  async start(i: number, overrides: Partial<GossipConfig> = {}): Promise<TestPool> {
    const host = hostOf(i);
    const env: Env = { clock: this.clock, random: new SeededRandom(this.#seed * 1000 + i) };
    const config = testConfig(`n${i}`, {
      bindAddress: host,
      bindPort: PORT,
      timers: LAN_TIMERS,
      ...overrides,
    });
    const member = testPool(config, env, this.network.transport(host));
    await member.pool.start();
    this.pools[i] = member;
    return member;
  }

  /** Starts members 0 … count − 1 and joins them through the first. */
  async grow(count: number, overrides: Partial<GossipConfig> = {}): Promise<void> {
    for (let i = 0; i < count; i++) {
      const { pool } = await this.start(i, overrides);
      if (i > 0) await this.during(pool.join([hostOf(0)], true));
    }
  }

  member(i: number): TestPool {
    const found = this.pools[i];
    if (found === undefined) throw new Error(`no member ${i}`);
    return found;
  }

  /** Lets time pass until the promise settles. */
  async during<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    const watched = promise.finally(() => {
      isSettled = true;
    });
    watched.catch(() => undefined);
    while (!isSettled) await this.clock.advanceAsync(5);
    return watched;
  }

  async passSeconds(seconds: number): Promise<void> {
    await this.clock.advanceAsync(seconds * 1000);
  }

  /** Returns the seconds that pass until the condition holds. */
  async until(holds: () => boolean, limitSeconds: number): Promise<number> {
    for (let passed = 0; passed < limitSeconds; passed += 0.1) {
      if (holds()) return passed;
      await this.passSeconds(0.1);
    }
    throw new Error(`did not come to hold within ${limitSeconds} s`);
  }

  /** Whether every observer reports `status` for every subject. */
  allSee(observers: readonly number[], subjects: readonly number[], status: string): boolean {
    return observers.every((i) => {
      const statuses = this.member(i).statuses();
      return subjects.every((j) => statuses[`n${j}`] === status);
    });
  }
}

const range = (from: number, to: number): number[] => Array.from({ length: to - from }, (_, i) => from + i);

it('an idle member wakes only to probe, and still spreads a broadcast within one gossip interval', async () => {
  const world = new World(1);
  await world.grow(3);
  await world.passSeconds(30);
  using step = vi.spyOn(Swim.prototype, 'step');
  await world.passSeconds(100);
  expect(step.mock.calls.filter(([{ kind }]) => kind === 'tick').length / 3 / 100).toBeLessThan(1.5);

  const received = [];
  world.member(1).pool.subscribe((event) => event.kind === 'user' && received.push(event.name));
  for (const name of ['a', 'b', 'c', 'd']) {
    world.member(0).pool.fireEvent(name, new Uint8Array(0), false);
    await world.passSeconds(0.25);
    expect(received.at(-1)).toBe(name);
    await world.passSeconds(10);
  }
});

describe('a pool of 30 members', () => {
  it('converges on joins, failures and leaves', async () => {
    const world = new World(1);
    await world.grow(30);
    await world.until(() => world.allSee(range(0, 30), range(0, 30), 'alive'), 30);

    await world.member(7).pool.shutdown();
    const survivors = range(0, 30).filter((i) => i !== 7);
    const seconds = await world.until(() => world.allSee(survivors, [7], 'failed'), 120);
    expect(seconds).toBeGreaterThan(3);
    expect(seconds).toBeLessThan(60);
    expect(world.allSee(survivors, survivors, 'alive')).toBe(true);

    await world.during(world.member(8).pool.leave());
    await world.member(8).pool.shutdown();
    const rest = survivors.filter((i) => i !== 8);
    await world.until(() => world.allSee(rest, [8], 'left'), 30);
    expect(rest.flatMap((i) => world.member(i).named('member-failed'))).toEqual(rest.map(() => 'n7'));
    expect(rest.flatMap((i) => world.member(i).named('member-leave'))).toEqual(rest.map(() => 'n8'));
  });

  it('delivers a user event exactly once to every member', async () => {
    const world = new World(2);
    world.network.conditions.duplication = 0.3;
    await world.grow(30);
    await world.until(() => world.allSee(range(0, 30), range(0, 30), 'alive'), 30);
    world.member(3).pool.fireEvent('consul:new-leader', new TextEncoder().encode('n3'), false);
    world.member(4).pool.fireEvent('consul:new-leader', new TextEncoder().encode('n4'), false);
    await world.passSeconds(40);
    for (const member of world.pools) {
      const payloads = member.events
        .filter((event) => event.kind === 'user')
        .map((event) => new TextDecoder().decode(event.payload));
      expect(payloads.sort()).toEqual(['n3', 'n4']);
    }
  });

  it('keeps every member alive at 25% packet loss', async () => {
    const world = new World(3);
    await world.grow(30);
    await world.until(() => world.allSee(range(0, 30), range(0, 30), 'alive'), 30);
    world.network.conditions.loss = 0.25;
    await world.passSeconds(300);
    expect(world.pools.flatMap((member) => member.named('member-failed'))).toEqual([]);
  });

  it('recovers from a partition', async () => {
    const world = new World(4);
    await world.grow(30);
    await world.until(() => world.allSee(range(0, 30), range(0, 30), 'alive'), 30);
    const left = range(0, 20);
    const right = range(20, 30);
    const rightHosts = new Set(right.map(hostOf));
    world.network.partition((host) => (rightHosts.has(host) ? 1 : 0));
    await world.until(() => world.allSee(left, right, 'failed') && world.allSee(right, left, 'failed'), 400);
    world.network.heal();
    await world.until(() => world.allSee(range(0, 30), range(0, 30), 'alive'), 300);
  });
});

describe('single members', () => {
  it('a restart under the same name and address is alive again, with a higher incarnation', async () => {
    using steps = vi.spyOn(Swim.prototype, 'step');
    // The first core to take a step is member 0's.
    const incarnation = () => steps.mock.contexts[0].table().find(({ name }) => name === 'n2').incarnation;
    const world = new World(5);
    await world.grow(5);
    await world.until(() => world.allSee(range(0, 5), range(0, 5), 'alive'), 30);
    const before = incarnation();
    await world.member(2).pool.shutdown();
    await world.until(() => world.allSee([0, 1, 3, 4], [2], 'failed'), 60);
    const { pool } = await world.start(2);
    await world.during(pool.join([hostOf(0)], true));
    await world.until(() => world.allSee(range(0, 5), range(0, 5), 'alive'), 30);
    expect(incarnation()).toBeGreaterThan(before);
  });

  it('a quick restart is not even noticed as a failure', async () => {
    const world = new World(6);
    await world.grow(5);
    await world.passSeconds(5);
    await world.member(2).pool.shutdown();
    await world.passSeconds(1);
    const { pool } = await world.start(2);
    await world.during(pool.join([hostOf(0)], true));
    await world.passSeconds(60);
    expect(world.allSee(range(0, 5), range(0, 5), 'alive')).toBe(true);
    expect([0, 1, 3, 4].flatMap((i) => world.member(i).named('member-failed'))).toEqual([]);
  });

  it('a member that left can rejoin immediately with a new address', async () => {
    const world = new World(7);
    await world.grow(4);
    await world.passSeconds(5);
    await world.during(world.member(3).pool.leave());
    await world.member(3).pool.shutdown();
    await world.until(() => world.allSee([0, 1, 2], [3], 'left'), 30);
    const { pool } = await world.start(9, { nodeName: 'n3' });
    await world.during(pool.join([hostOf(0)], true));
    await world.until(() => world.allSee([0, 1, 2], [3], 'alive'), 30);
    expect(
      world
        .member(0)
        .pool.members()
        .find((member) => member.name === 'n3')?.address,
    ).toBe(hostOf(9));
  });

  /** Members 0 to 2 leave and form a new pool. Member 3 still lists them as left. */
  async function restartThreeOfFour(world) {
    await world.grow(4);
    await world.passSeconds(10);
    for (const { pool } of world.pools.slice(0, 3)) {
      await world.during(pool.leave());
      await pool.shutdown();
    }
    await world.grow(3);
    await world.passSeconds(5);
  }

  it.for([1, 3])(
    'restarted members refute their old leaves when a survivor joins %i of them',
    async (count) => {
      for (const seed of range(1, 41)) {
        const world = new World(seed);
        await restartThreeOfFour(world);
        await world.during(world.member(3).pool.join(range(0, count).map(hostOf), true));
        await world.passSeconds(2);
        expect(world.allSee(range(0, 4), range(0, 4), 'alive'), `seed ${seed}`).toBe(true);
      }
    },
  );

  it('restarted members refute their old leaves when packets come from unadvertised addresses', async () => {
    const world = new World(1);
    const transportOf = world.network.transport.bind(world.network);
    world.network.transport = (host) => {
      const transport = transportOf(host);
      return {
        ...transport,
        bind: (address, port, listener) =>
          transport.bind(address, port, {
            ...listener,
            onPacket: (packet, from) => listener.onPacket(packet, { ...from, host: '172.17.0.1' }),
          }),
      };
    };
    await restartThreeOfFour(world);
    await world.during(world.member(3).pool.join([hostOf(0)], true));
    await world.passSeconds(2);
    expect(world.allSee(range(0, 4), range(0, 4), 'alive')).toBe(true);
  });

  it('a member that left and runs alone is not pulled back by a peer that hears of the leave late', async () => {
    const world = new World(1);
    // Without probes, the peer cannot notice the restart in any other way.
    await world.grow(3, { timers: { ...LAN_TIMERS, probeIntervalMs: 1e9, pushPullIntervalMs: 0 } });
    await world.passSeconds(10);
    world.network.partition((host) => (host === hostOf(2) ? 1 : 0));
    await world.during(world.member(1).pool.leave());
    await world.member(1).pool.shutdown();
    await world.passSeconds(10);
    await world.start(1);
    world.network.heal();
    expect(world.member(2).statuses().n1).toBe('alive');
    await world.during(world.member(2).pool.join([hostOf(0)], true));
    await world.passSeconds(10);
    expect(world.member(0).statuses().n1).toBe('left');
    expect(world.member(2).statuses().n1).not.toBe('alive');
  });

  it("a late leave does not remove a namesake in the pool that now has the leaver's address", async () => {
    const world = new World(1);
    await world.grow(3, { timers: { ...LAN_TIMERS, probeIntervalMs: 1e9, pushPullIntervalMs: 0 } });
    await world.start(20, { nodeName: 'n1' });
    await world.passSeconds(10);
    world.network.partition((host) => (host === hostOf(2) ? 1 : 0));
    await world.during(world.member(1).pool.leave());
    await world.member(1).pool.shutdown();
    const heir = await world.start(1, { nodeName: 'heir' });
    await world.during(heir.pool.join([hostOf(20)], true));
    await world.passSeconds(10);
    world.network.heal();
    await world.during(world.member(2).pool.join([hostOf(0)], true));
    await world.passSeconds(30);
    expect(world.member(2).statuses().n1).not.toBe('alive');
    expect([...heir.named('member-failed'), ...heir.named('member-leave')]).toEqual([]);
    expect(heir.statuses()).toEqual({ heir: 'alive', n1: 'alive' });
  });

  /** Stops member 1 and starts one of its name at another address. @returns the other members */
  async function replace(world, size, downSeconds, id) {
    await world.grow(size);
    await world.passSeconds(40);
    await world.member(1).pool.shutdown();
    await world.passSeconds(downSeconds);
    const { pool } = await world.start(99, { nodeName: 'n1', tags: { id } });
    await world.during(pool.join([hostOf(0)], true));
    return [0, ...range(2, size)].map((i) => world.member(i));
  }
  const seesMove = ({ pool }) =>
    pool
      .members()
      .some((each) => each.name === 'n1' && each.address === hostOf(99) && each.status === 'alive');

  it.for([3, 25].flatMap((size) => [0, 1, 3, 12].map((downSeconds) => [size, downSeconds])))(
    'in a pool of %i, a member that was down for %i s returns at a new address at once',
    async ([size, downSeconds]) => {
      for (const seed of range(0, size === 3 ? 10 : 2)) {
        const world = new World(seed);
        const others = await replace(world, size, downSeconds, 'id-of-n1');
        const failures = () => others.flatMap((other) => other.named('member-failed')).length;
        const before = failures();
        await world.until(() => others.every(seesMove), 6);
        await world.passSeconds(15);
        expect(others.every(seesMove)).toBe(true);
        if (downSeconds <= 1) expect(failures()).toBe(before);
      }
    },
  );

  it('the name of a failed member stays reserved against another node ID', async () => {
    const world = new World(7);
    const others = await replace(world, 3, 1, 'another');
    await world.passSeconds(25);
    expect(others.some(seesMove)).toBe(false);
    await world.until(() => others.every(seesMove), 60);
  });

  it.for(['another', 'id-of-n1'])(
    'a duplicate of a live name is rejected and reported, with ID %s',
    async (id) => {
      const world = new World(8);
      await world.grow(3);
      await world.passSeconds(5);
      const { pool } = await world.start(9, { nodeName: 'n1', tags: { id } });
      await world.during(pool.join([hostOf(0)], true));
      await world.passSeconds(120);
      expect(world.member(0).named('member-join')).toEqual(['n0', 'n1', 'n2']);
      expect(
        world
          .member(0)
          .pool.members()
          .find((member) => member.name === 'n1')?.address,
      ).toBe(hostOf(1));
      const messages = world.member(0).records.map((record) => record.message);
      expect(messages).toContain(
        `serf: Name conflict for 'n1' both ${hostOf(1)}:8301 and ${hostOf(9)}:8301 are claiming`,
      );
    },
  );

  it('a rejected merge does not add the member', async () => {
    const world = new World(9);
    const onlyDc1: GossipConfig['mergeCheck'] = (members) => {
      const stranger = members.find((member) => member.tags.dc !== 'dc1');
      return stranger && `Member '${stranger.name}' part of wrong datacenter '${stranger.tags.dc}'`;
    };
    await world.grow(2, { mergeCheck: onlyDc1 });
    const { pool } = await world.start(5, { tags: { role: 'node', dc: 'dc2' } });
    await world.during(pool.join([hostOf(0)], true));
    await world.passSeconds(30);
    expect(world.member(0).statuses()).toEqual({ n0: 'alive', n1: 'alive' });
    const messages = world.member(0).records.map((record) => record.message);
    expect(messages.some((text) => text.includes("Member 'n5' part of wrong datacenter 'dc2'"))).toBe(true);
  });

  it('members outside the allowed networks are rejected', async () => {
    const world = new World(11);
    const isAllowedAddress = (address: string) => address !== hostOf(5);
    await world.grow(2, { isAllowedAddress });
    const { pool } = await world.start(5);
    await world.during(pool.join([hostOf(0)], true));
    await world.passSeconds(30);
    expect([world.member(0).statuses(), world.member(1).statuses()]).toEqual([
      { n0: 'alive', n1: 'alive' },
      { n0: 'alive', n1: 'alive' },
    ]);
    const messages = world.member(0).records.map((record) => record.message);
    expect(messages.some((text) => text.includes(`${hostOf(5)} is not allowed`))).toBe(true);
  });

  it('force-leave marks a failed member as left, and prune removes it', async () => {
    const world = new World(10);
    await world.grow(4);
    await world.passSeconds(5);
    await world.member(3).pool.shutdown();
    await world.until(() => world.allSee([0, 1, 2], [3], 'failed'), 60);
    await world.during(world.member(0).pool.forceLeave('n3', false));
    await world.until(() => world.allSee([0, 1, 2], [3], 'left'), 30);
    await world.during(world.member(1).pool.forceLeave('n3', true));
    await world.until(() => [0, 1, 2].every((i) => world.member(i).statuses().n3 === undefined), 30);
    expect(world.member(2).named('member-reap')).toEqual(['n3']);
    await world.passSeconds(120);
    expect(world.member(2).statuses()).toEqual({ n0: 'alive', n1: 'alive', n2: 'alive' });
    await expect(world.member(0).pool.forceLeave('n3', false)).rejects.toThrow(
      "No node found with name 'n3'",
    );
  });

  it.each([
    [[0, 1], false],
    [[0, 1], true],
    [[0, 1, 2], false],
    [[0, 1, 2], true],
  ])('a live member of %j refutes a force-leave (prune: %s)', async (all, prune) => {
    const world = new World(11);
    await world.grow(all.length);
    await world.passSeconds(5);
    await world.during(world.member(0).pool.forceLeave('n1', prune));
    for (const seconds of [2, 30]) {
      await world.passSeconds(seconds);
      expect(world.allSee(all, all, 'alive')).toBe(true);
    }
  });

  it.each([false, true])('a live member refutes a force-leave that it missed (prune: %s)', async (prune) => {
    const world = new World(11);
    await world.grow(3);
    await world.passSeconds(5);
    world.network.partition((host) => Number(host === hostOf(1)));
    await world.during(world.member(0).pool.forceLeave('n1', prune));
    await world.passSeconds(1);
    world.network.heal();
    await world.passSeconds(30);
    expect(world.allSee([0, 1, 2], [0, 1, 2], 'alive')).toBe(true);
  });

  it('a leave is not mistaken for a failure when full states are exchanged in the middle of it', async () => {
    for (let seed = 100; seed < 120; seed++) {
      const world = new World(seed);
      await world.grow(4, { timers: { ...LAN_TIMERS, pushPullIntervalMs: 60 } });
      await world.passSeconds(5);
      await world.during(world.member(1).pool.leave());
      await world.until(() => world.allSee([0, 2, 3], [1], 'left'), 30);
      const failed = [0, 2, 3].flatMap((i) => world.member(i).named('member-failed'));
      expect(failed, `seed ${seed}`).toEqual([]);
    }
  });

  it('a member that left and rejoined is alive everywhere, although some members learn of it late', async () => {
    const timers = { ...LAN_TIMERS, pushPullIntervalMs: 2000 };
    const stuck = [];
    for (let seed = 200; seed < 215; seed++) {
      const world = new World(seed);
      await world.grow(5, { timers });
      await world.passSeconds(5);
      await world.during(world.member(4).pool.leave());
      await world.member(4).pool.shutdown();
      await world.passSeconds(seed % 5);
      // Members 2 and 3 miss the join, and keep telling each other that the member left.
      world.network.partition((host) => Number(host === hostOf(2) || host === hostOf(3)));
      const { pool } = await world.start(4, { timers });
      await world.during(pool.join([hostOf(0)], true));
      await world.passSeconds(3);
      world.network.heal();
      await world.passSeconds(90);
      if (!world.allSee(range(0, 5), range(0, 5), 'alive')) stuck.push(seed);
    }
    expect(stuck).toEqual([]);
  });

  it('measures distances', async () => {
    const world = new World(12);
    world.network.conditions.delayMs = 20;
    await world.grow(6);
    await world.passSeconds(300);
    const own = world.member(0).pool.coordinate();
    expect(own.Error).toBeLessThan(1);
    expect(world.member(0).pool.coordinateOf('n1')?.Vec).toHaveLength(8);
    expect(world.member(0).pool.coordinateOf('nobody')).toBeUndefined();
  });
});
