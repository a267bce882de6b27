/** Mistakes that damage one replica, each with what the cluster must do about it. A seed selects their order and victims. */

import { asIndex, asTerm } from '../../../node/raft/core/entry.ts';
import { encodeCommand } from '../../../node/server/commands/commands.ts';
import { randomInt, shuffle } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { CHECKPOINT_MS } from '../secured/agent.ts';
import { CLIENTS, SERVERS, SecuredCluster } from '../secured/cluster.ts';
import { check, ReplicaWorld } from './world.ts';

const MISTAKES = {
  'reverted-disk': (world) => loseDisk(world, false),
  'wiped-disk': (world) => loseDisk(world, true),
  'reverted-leader': revertFormerLeader,
  'full-disk': fillDisk,
  'renamed-clone': (world) => startClone(world, true),
  'exact-clone': (world) => startClone(world, false),
  'altered-follower': (world) => alterRow(world, world.roles().follower),
  'altered-leader': (world) => alterRow(world, world.roles().leader),
  'two-altered': alterTwo,
  'two-crashes': crashTwo,
} satisfies Record<string, (world: ReplicaWorld) => Promise<void>>;

export type Mistake = keyof typeof MISTAKES;

const CATCH_UP_MS = 10_000;
/** A checkpoint, and the polls that lead to its verdict. */
const DETECTION_MS = CHECKPOINT_MS + 8000;

/** @returns the first violation */
export async function runMistakes(
  seed: number,
  only?: Mistake,
  log?: (line: string) => void,
): Promise<string | undefined> {
  const random = new SeededRandom(seed);
  const plan = shuffle(
    random,
    Object.entries(MISTAKES).filter(([name]) => name === (only ?? name)),
  );
  let current = 'start';
  const scenario = async (cluster: SecuredCluster): Promise<void> => {
    const world = new ReplicaWorld(cluster, random);
    for (const [name, make] of plan) {
      await world.write(1 + randomInt(random, 5));
      if (random.next() < 0.2) await cluster.restore(await cluster.save());
      await settle(world);
      current = name;
      log?.(`== ${name}`);
      await make(world);
      await settle(world);
    }
  };
  return SecuredCluster.run(scenario, log, { seed }).then(
    () => undefined,
    (error: unknown) => `${current}: ${messageOf(error)}`,
  );
}

async function settle(world: ReplicaWorld): Promise<void> {
  for (const node of SERVERS) {
    await world.within(20_000, `${node} lacks the acknowledged writes`, () => world.holdsLedger(node));
    await world.within(20_000, `${node} stays unhealthy`, () => world.isHealthy(node));
  }
}

async function restartFrom(
  world: ReplicaWorld,
  node: string,
  image: ReadonlyMap<string, Uint8Array>,
): Promise<void> {
  const { cluster, random } = world;
  cluster.kill(node);
  cluster.agent(node).disk.revert(image);
  await cluster.sleep(randomInt(random, 1500));
  await cluster.restart(node);
  await world.within(CATCH_UP_MS, `${node} does not catch up`, () => world.holdsLedger(node));
}

async function loseDisk(world: ReplicaWorld, isWiped: boolean): Promise<void> {
  const { cluster, random } = world;
  const { follower, leader, other } = world.roles();
  const image = isWiped ? new Map() : cluster.agent(follower).disk.image();
  const { term } = world.status(leader);
  await world.write(1 + randomInt(random, 20));
  const heal = world.cut(follower, other);
  await restartFrom(world, follower, image);
  heal();
  cluster.kill(other);
  await world.write();
  await cluster.restart(other);
  check(world.status(leader).term === term, 'catching up caused an election');
}

/** The image holds an entry that was never committed, and that a later leader has overwritten. */
async function revertFormerLeader(world: ReplicaWorld): Promise<void> {
  const { cluster } = world;
  const { follower, leader, other } = world.roles();
  for (const node of [follower, other]) cluster.kill(node);
  // The leader dies before it can respond.
  void cluster.call('PUT', 'kv/ledger/uncommitted', { via: leader, body: 1 }).catch(() => {});
  await cluster.sleep(100);
  const image = cluster.agent(leader).disk.image();
  cluster.kill(leader);
  for (const node of [follower, other]) await cluster.restart(node);
  await world.write(3);
  await cluster.restart(leader);
  await settle(world);
  await restartFrom(world, leader, image);
}

async function fillDisk(world: ReplicaWorld): Promise<void> {
  const { cluster } = world;
  const { follower } = world.roles();
  const { disk } = cluster.agent(follower);
  const watchers = [follower, 'gateway', ...CLIENTS];
  const key = `kv/watched/${world.written}`;
  await cluster.ok('PUT', key, { body: 0 });
  const [row] = await cluster.ok<{ ModifyIndex: number }[]>('GET', key);
  await cluster.sleep(200);
  const woken = new Set<string>();
  for (const via of watchers)
    void cluster
      .call('GET', `${key}?stale&raw&index=${row?.ModifyIndex}`, { via })
      .then(({ text }) => text === '1' && woken.add(via));

  disk.fillUpAfter(0);
  await world.write();
  await world.within(
    5000,
    'a server that acknowledges nothing is healthy',
    async () => !(await world.isHealthy(follower)),
  );
  // It still applies entries from memory, until the leader's window of unacknowledged appends is full.
  await world.write(300);
  await cluster.ok('PUT', key, { body: 1 });
  await cluster.sleep(600);
  check(
    (await world.counter(follower, 'max_stale=500ms')) === world.written,
    'max_stale accepts a frozen state',
  );
  await world.within(
    3000,
    'a consistent read hangs',
    async () => (await world.counter(follower, 'consistent')) === world.written,
  );
  await world.within(2000, 'a blocking query stays on a frozen state', () => woken.size === watchers.length);
  for (const via of watchers) check(await world.readsLedger(via), `${via} serves a frozen state`);
  disk.freeSpace();
}

async function startClone(world: ReplicaWorld, hasNewName: boolean): Promise<void> {
  const { cluster, random } = world;
  const { follower, leader } = world.roles();
  const original = random.next() < 0.5 ? leader : follower;
  const before = world.status(leader);
  const heal = original === follower && random.next() < 0.5 ? world.cut(leader, follower) : undefined;
  await cluster.clone(original, hasNewName);
  // A changed service makes the clone sync, which it must fail to do.
  void cluster
    .call('PUT', 'agent/service/register', { via: 'clone', body: { Name: 'copied' } })
    .catch(() => {});
  for (let second = 0; second < 12; second++) {
    await cluster.sleep(1000);
    await world.write(1, leader);
    const { peers, term } = world.status(leader);
    check(term === before.term, 'the clone causes an election');
    check(JSON.stringify(peers) === JSON.stringify(before.peers), 'the clone takes over the Raft address');
    check(world.status('clone').lastContactMs === undefined, 'the clone receives the log');
    const found = await cluster.ok<{ Node: { Address: string } } | null>('GET', `catalog/node/${original}`, {
      via: leader,
    });
    check(found?.Node.Address === cluster.ipOf(original), 'the clone takes over the catalog node');
  }
  cluster.kill('clone');
  heal?.();
}

/** Adds a key to one server's state, behind the log's back. */
function alter(world: ReplicaWorld, node: string): void {
  const { replica } = world.cluster.agent(node);
  replica.isAltered = true;
  const command = {
    type: 'kv',
    verb: 'set',
    key: `ledger/${node}`,
    value: Buffer.from('x'),
    flags: 0,
    session: '',
    index: 0,
  };
  replica.machine?.apply(encodeCommand(command), asIndex(world.status(node).appliedIndex), asTerm(1));
}

async function alterRow(world: ReplicaWorld, node: string): Promise<void> {
  const { cluster, random } = world;
  const { disk, replica, server } = cluster.agent(node);
  const { machine } = replica;
  if (machine === undefined) throw new Error(`${node} is no server`);
  alter(world, node);
  await world.write();
  await server?.raft.takeSnapshot();
  check(!(await world.readsLedger(node)), 'the row was not altered');

  // Failing restores keep the server diverged for long enough to watch it.
  const { restore } = machine;
  machine.restore = () => Promise.reject(new Error('planted failure'));
  await world.within(
    DETECTION_MS,
    'an altered row goes unnoticed',
    () => world.status(node).replica === 'diverged',
  );
  await world.within(2000, 'a diverged server leads', () => world.roles().leader !== node);
  check(await world.readsLedger(node), 'a diverged server serves reads');
  await world.within(5000, 'a diverged server is healthy', async () => !(await world.isHealthy(node)));
  const { leader } = world.roles();
  const third = SERVERS.find((each) => each !== node && each !== leader) ?? '';
  cluster.kill(third);
  await world.write(2, leader);
  // Now only the diverged server has the whole log, so no election can succeed until it is repaired.
  const stopped = random.next() < 0.5 ? leader : undefined;
  if (stopped !== undefined) cluster.kill(stopped);
  await cluster.restart(third);
  // A diverged leader hands over within a heartbeat, so a single look would miss it.
  for (let waitedMs = 0; waitedMs < 3000; waitedMs += 5) {
    await cluster.sleep(5);
    check(world.status(node).role !== 'leader', 'a diverged server leads');
  }

  machine.restore = restore;
  await world.within(60_000, 'the altered row is not repaired', () => world.holdsLedger(node));
  if (stopped !== undefined) await cluster.restart(stopped);
  const kept = disk.paths().filter((path) => /diverged\/.*state.bin/.test(path));
  check(
    kept.some((path) => Buffer.from(disk.contents(path) ?? []).includes(`ledger/${node}`)),
    'the diverged state is not kept',
  );
  await settle(world);
  cluster.kill(node);
  await cluster.restart(node);
}

/** Without a majority nothing may be replaced. The operator then rebuilds the two followers, as the manual says. */
async function alterTwo(world: ReplicaWorld): Promise<void> {
  const { follower, other } = world.roles();
  for (const node of [follower, other]) alter(world, node);
  await world.cluster.sleep(DETECTION_MS);
  for (const node of [follower, other])
    check(!(await world.readsLedger(node)), 'a minority overwrites a replica');
  await restartFrom(world, follower, new Map());
  await world.within(DETECTION_MS, 'the altered row is not repaired', () => world.holdsLedger(other));
}

async function crashTwo(world: ReplicaWorld): Promise<void> {
  const { cluster, random } = world;
  const [first = '', second = ''] = shuffle(random, [...SERVERS]);
  cluster.kill(first);
  await cluster.sleep(25_000);
  await world.write();
  cluster.kill(second);
  await cluster.sleep(5000);
  await cluster.restart(first);
  await world.within(CATCH_UP_MS, 'two of three servers elect no leader', () => world.holdsLedger(first));
  await cluster.restart(second);
}
