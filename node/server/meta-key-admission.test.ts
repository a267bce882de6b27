import { deflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { runToCompletion } from '../lib/steps.ts';
import { catalogRegister, floatingAssign, floatingRegister, txnApply } from '../rpc/endpoints.ts';
import { storeIdentity } from '../state/cluster/cluster-identity.ts';
import { beginRestore, finishRestore, restorePiece } from './commands/restore-commands.ts';
import { levelRaised } from './level-gate.ts';
import { Harness } from './testing/harness.ts';
import { floatingPart, registration, service } from './testing/samples.ts';

const Meta = { 'a.b': 'c' };
const dotted = (id: string) => ({ ...service(id, id), Meta });
const floating = (id: string, more = {}) => ({
  node: registration('n1'),
  parts: [floatingPart(dotted(id), [])],
  replaceChecks: false,
  ...more,
});
const ORPHAN = { replaceChecks: true, cas: { generation: 0 } };
const stored = ({ store }: Harness) =>
  store.tables.instances.values().map(({ service }) => [service.ID, service.Meta]);

function cluster(level: number, context = {}, id = 'a'): Harness {
  const harness = new Harness();
  harness.apply(levelRaised({ level }));
  storeIdentity(harness.store.tables, { id: id.repeat(16), createdMs: 0, recoveries: 0, survivors: 0 });
  Object.assign(harness.context, context);
  return harness;
}

test("a server applies the leader's decisions, whatever its own setting", () => {
  const leader = cluster(9);
  expect(leader.refusal(catalogRegister, registration('n1', { Service: dotted('refused') }))).toContain(
    'invalid characters',
  );
  leader.context.extendedMetaKeys = true;
  leader.write(catalogRegister, registration('n1', { Service: dotted('entry') }));
  leader.write(txnApply, {
    ops: [{ kind: 'service', verb: 'set', node: 'n1', service: dotted('txn'), index: '0' }],
  });
  leader.write(floatingRegister, floating('floating'));
  expect(stored(leader)).toEqual(['entry', 'floating', 'txn'].map((id) => [id, Meta]));
  for (const extendedMetaKeys of [false, true]) {
    const follower = cluster(9, { extendedMetaKeys });
    for (const [at, bytes] of leader.log.entries())
      if (at > 0)
        runToCompletion(follower.machine.apply(bytes, leader.index - leader.log.length + at + 1, 1));
    expect(stored(follower)).toEqual(stored(leader));
  }
});

test('a floating registration that a 0.9.0 leader logged stays refused', () => {
  const harness = cluster(8);
  harness.apply({ type: 'floating-register', registration: floating('web') });
  expect(stored(harness)).toEqual([]);
  harness.raiseLevel().apply({ type: 'floating-register', registration: floating('web') });
  expect(stored(harness)).toEqual([['web', Meta]]);
});

test("without the setting, a lost cluster's service is reclaimed, moves, and survives the restore of a level 8 snapshot", async () => {
  const [lost, successor] = [cluster(8), cluster(9, {}, 'b')];
  expect(successor.refusal(floatingRegister, floating('web'))).toContain('invalid characters');
  const { generation } = successor.write(floatingRegister, floating('web', ORPHAN));
  successor.write(catalogRegister, registration('n2'));
  successor.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] });
  successor.apply(beginRestore({ id: 'r' }));
  successor.apply(restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(await lost.snapshot()) }));
  successor.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: lost.index }));
  expect(successor.store.tables.instances.values()).toMatchObject([{ nodeKey: 'n2', service: { Meta } }]);
});
