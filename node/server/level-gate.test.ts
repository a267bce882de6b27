import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import {
  isList,
  isMap,
  isStruct,
  isUnion,
  listOf,
  optional,
  struct,
  text,
} from '../../shared/model/schema.ts';
import { FIRST_RELEASE, MIN_PEER_LEVEL, SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import { ENDPOINTS, levelOfValue } from '../rpc/call-level.ts';
import { LEVEL_TAG } from '../rpc/server-members.ts';
import { clusterLevel } from '../state/cluster-level.ts';
import { levelOfSnapshot } from '../state/snapshots/snapshot.ts';
import { SECTIONS } from '../state/snapshots/snapshot-sections.ts';
import { RaftMembership } from './leader/raft-membership.ts';
import { LevelGate, levelRaised } from './level-gate.ts';
import { FakeLan, fakeMember, serverTags } from './testing/fake-gossip.ts';
import { Harness, streamOf } from './testing/harness.ts';
import { fakeLeaderContext } from './testing/leader-context.ts';
import { COMMANDS } from './writes/fsm.ts';

const [OUTDATED, FLOOR, NEWEST] = [MIN_PEER_LEVEL - 1, MIN_PEER_LEVEL, SUPPORTED_LEVEL];
/** False from a release until the first addition to the protocol. */
const canRise = NEWEST > FLOOR;

/** A leader n1 with the Raft members n2 and n3, of which gossip knows n2. */
function cluster() {
  const [lan, harness] = [new FakeLan(), new Harness()];
  const peers = [1, 2, 3].map((n) => ({ id: `id-n${n}`, address: `127.0.0.1:${n}`, isVoter: n < 3 }));
  const parts = fakeLeaderContext({
    lan: lan.pool('n1'),
    raft: { status: () => ({ peers }), changeMembership: async ({ peer }) => void peers.push(peer) },
    tables: () => harness.store.tables,
    propose: async (command) => harness.apply(command),
  });
  const run = (n, level) => {
    lan.set(fakeMember(`n${n}`, { ...serverTags(`id-n${n}`, n), [LEVEL_TAG]: String(level) }));
    return parts.servers().find(({ name }) => name === `n${n}`);
  };
  run(2, NEWEST);
  return { lan, peers, run, gate: new LevelGate(parts), membership: new RaftMembership(parts) };
}

test.runIf(canRise)(
  'the level rises above the floor only when every Raft member supports it, unknown and failed ones included',
  async () => {
    const { gate, lan, membership, run } = cluster();
    await membership.raiseLevel();
    expect(() => gate.require(NEWEST, 'x')).toThrow('upgrade 127.0.0.1:3');
    run(3, FLOOR);
    lan.setStatus('n3', 'failed');
    await membership.raiseLevel();
    expect(() => gate.require(NEWEST, 'x')).toThrow(
      `x needs Proconsul ${FIRST_RELEASE[NEWEST]} or later on every server; upgrade n3`,
    );
    run(3, 99);
    await membership.raiseLevel();
    expect(gate.level).toBe(NEWEST);
    expect(() => gate.require(NEWEST, 'x')).not.toThrow();
  },
);

test.each([
  ['unknown to gossip', () => {}],
  ['outdated', ({ run }) => run(3, OUTDATED)],
])('the level reaches the floor although a Raft member is %s', async (_, arrange) => {
  const parts = cluster();
  arrange(parts);
  await parts.membership.raiseLevel();
  expect(parts.gate.level).toBe(FLOOR);
});

test('a state below the floor serves every read of the floor, and refuses outdated servers', () => {
  const { gate } = cluster();
  expect(gate.level).toBe(2);
  expect(() => gate.require(FLOOR, 'x')).not.toThrow();
  expect(gate.refusalOf('id-n2', FLOOR)).toBeUndefined();
  expect(gate.refusalOf('id-n2', OUTDATED)).toMatch(
    /^Refusing server n2: .* Upgrade every member to 0\.11\.0 first/,
  );
});

test.runIf(canRise)('an old server that joins while the level rises is not added', async () => {
  const { gate, membership, peers, run } = cluster();
  run(3, NEWEST);
  await Promise.all([membership.raiseLevel(), membership.add(run(4, FLOOR))]);
  expect([gate.level, peers.length]).toEqual([NEWEST, 3]);
});

test.each([
  ['of the last release holds the level back', FLOOR, [FLOOR, 4]],
  ['below the floor is not added', OUTDATED, [NEWEST, 3]],
])('a server that joins first and is %s', async (_, level, expected) => {
  const { gate, membership, peers, run } = cluster();
  run(3, NEWEST);
  await Promise.all([membership.add(run(4, level)), membership.raiseLevel()]);
  expect([gate.level, peers.length]).toEqual(expected);
});

test('a snapshot carries the level', async () => {
  const copy = new Harness();
  expect(levelOfSnapshot(await copy.snapshot())).toBe(2);
  const snapshot = await new Harness().raiseLevel().snapshot();
  await copy.store.restore(streamOf(snapshot));
  expect([levelOfSnapshot(snapshot), clusterLevel(copy.store.tables)]).toEqual([NEWEST, NEWEST]);
});

test('a server stops at a level that it does not support', () => {
  expect(() => new Harness().apply(levelRaised({ level: 99 }))).toThrow('needs a newer release');
});

test('a new field raises the level of a request only when it is present', () => {
  const schema = struct('', {
    items: listOf(struct('', { added: optional(text('', { level: FLOOR + 1 })) }), ''),
  });
  expect(levelOfValue(schema, { items: [{}] })).toBe(FLOOR);
  expect(levelOfValue(schema, { items: [{}, { added: 'x' }] })).toBe(FLOOR + 1);
});

function fieldsOf(schema, level) {
  if (isList(schema) || isMap(schema)) return `[${fieldsOf(schema.of, level)}]`;
  const isOld = ({ notes }) => (notes.level ?? MIN_PEER_LEVEL) <= level;
  if (isUnion(schema))
    return schema.of
      .filter(isOld)
      .map((member) => fieldsOf(member, level))
      .join('|');
  if (!isStruct(schema)) return schema.notes.oneOf === undefined ? '' : `=${schema.notes.oneOf.join('|')}`;
  const fields = Object.entries(schema.fields).filter(([, field]) => isOld(field));
  return `{${fields
    .map(([name, field]) => name + fieldsOf(field, level))
    .sort()
    .join(' ')}}`;
}

function listing(level) {
  const old = (items) => [...items.values()].filter((item) => item.level <= level);
  return [
    ...old(COMMANDS).map(({ type }) => `command ${type}`),
    ...old(SECTIONS).map(({ name }) => `table ${name}`),
    ...old(ENDPOINTS).map(({ args, name }) => `rpc ${name} ${fieldsOf(args, level)}`),
  ].sort();
}

// A listing records a release: give an addition a higher level instead. Commands and tables are never removed, because
// stored data names them. Above the floor, a listing holds the lines that differ from the level below.
test.each([[10, '0.11.0']])(
  'level %i has exactly the commands, tables, RPCs and arguments of %s',
  (level) => {
    const earlier = new Set(level > MIN_PEER_LEVEL ? listing(level - 1) : []);
    const recorded = readFileSync(new URL(`./testing/level-${level}.txt`, import.meta.url), 'utf8');
    expect(listing(level).filter((line) => !earlier.has(line))).toEqual(recorded.trimEnd().split('\n'));
  },
);
