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
    lan.set(fakeMember(`n${n}`, { ...serverTags(`id-n${n}`, n), [LEVEL_TAG]: level }));
    return parts.servers().find(({ name }) => name === `n${n}`);
  };
  run(2, '3');
  return { lan, peers, run, gate: new LevelGate(parts), membership: new RaftMembership(parts) };
}

test('the level rises only when every Raft member supports it, unknown and failed ones included', async () => {
  const { gate, lan, membership, run } = cluster();
  await membership.raiseLevel();
  expect(() => gate.require(3, 'x')).toThrow('upgrade 127.0.0.1:3');
  run(3, undefined);
  lan.setStatus('n3', 'failed');
  await membership.raiseLevel();
  expect(() => gate.require(3, 'x')).toThrow('x needs Proconsul 0.3.0 or later on every server; upgrade n3');
  run(3, '9');
  await membership.raiseLevel();
  expect(gate.level).toBe(3);
  expect(() => gate.require(3, 'x')).not.toThrow();
});

test('an old server that joins while the level rises is not added', async () => {
  const { gate, membership, peers, run } = cluster();
  run(3, '3');
  await Promise.all([membership.raiseLevel(), membership.add(run(4, undefined))]);
  expect([gate.level, peers.length]).toEqual([3, 3]);
});

test('an old server that joins first holds the level back', async () => {
  const { gate, membership, peers, run } = cluster();
  run(3, '3');
  await Promise.all([membership.add(run(4, undefined)), membership.raiseLevel()]);
  expect([gate.level, peers.length]).toEqual([2, 4]);
});

test('a snapshot carries the level', async () => {
  const copy = new Harness();
  expect(levelOfSnapshot(await copy.snapshot())).toBe(2);
  const snapshot = await new Harness().raiseLevel().snapshot();
  await copy.store.restore(streamOf(snapshot));
  expect([levelOfSnapshot(snapshot), clusterLevel(copy.store.tables)]).toEqual([10, 10]);
});

test('a server stops at a level that it does not support', () => {
  expect(() => new Harness().apply(levelRaised({ level: 99 }))).toThrow('needs a newer release');
});

test('a new field raises the level of a request only when it is present', () => {
  const schema = struct('', { items: listOf(struct('', { added: optional(text('', { level: 3 })) }), '') });
  expect(levelOfValue(schema, { items: [{}] })).toBe(2);
  expect(levelOfValue(schema, { items: [{}, { added: 'x' }] })).toBe(3);
});

function fieldsOf(schema, level) {
  if (isList(schema) || isMap(schema)) return `[${fieldsOf(schema.of, level)}]`;
  const isOld = ({ notes }) => (notes.level ?? 2) <= level;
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

// A listing records a release and never changes: give the addition a higher level instead. It holds the lines that
// differ from the level below.
test.each([
  [2, '0.2.0'],
  [3, '0.3.0'],
  [4, '0.4.0'],
  [5, '0.5.0'],
  [6, '0.6.0'],
  [7, '0.7.0'],
  [8, '0.8.0'],
  [9, '0.10.0'],
])('level %i has exactly the commands, tables, RPCs and arguments of %s', (level) => {
  const earlier = new Set(listing(level - 1));
  const recorded = readFileSync(new URL(`./testing/level-${level}.txt`, import.meta.url), 'utf8');
  expect(listing(level).filter((line) => !earlier.has(line))).toEqual(recorded.trimEnd().split('\n'));
});
