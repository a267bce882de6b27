import { deflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { catalogDeregister, catalogRegister, floatingRegister } from '../../rpc/endpoints.ts';
import { storeIdentity } from '../../state/cluster/cluster-identity.ts';
import { beginRestore, finishRestore, restorePiece } from '../commands/restore-commands.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  registration,
  service,
} from '../testing/samples.ts';

/** @param placements each is `NODE ID CHECK STATUS`, optionally followed by a sidecar's ID */
function clusterWith(id: string, placements: string[], level = 7, areOrphans = true): Harness {
  const harness = new Harness();
  harness.apply(levelRaised({ level }));
  storeIdentity(harness.store.tables, { id: id.repeat(16), createdMs: 0, recoveries: 0, survivors: 0 });
  for (const [node, name, checkId, status, sidecar] of placements.map((each) => each.split(' '))) {
    const parts = [floatingPart(service(name, name), [floatingCheck(checkId, name, status)])];
    if (sidecar) parts.push({ ...floatingPart(service(sidecar, sidecar), []), isSidecar: true });
    harness.write(floatingRegister, {
      node: registration(node),
      parts,
      replaceChecks: true,
      ...(areOrphans && { cas: { generation: 0 } }),
    });
  }
  return harness;
}

async function restore(target: Harness, source: Harness): Promise<string[]> {
  target.apply(beginRestore({ id: 'r' }));
  target.apply(restorePiece({ id: 'r', sequence: 0, bytes: deflateRawSync(await source.snapshot()) }));
  expect(target.apply(finishRestore({ id: 'r', pieces: 1, snapshotIndex: source.index })).index).toBeTypeOf(
    'number',
  );
  const reloaded = new Harness();
  await reloaded.store.restore(streamOf(await target.snapshot()));
  expect(await reloaded.snapshot()).toEqual(await target.snapshot());
  const { floatingByService, instances } = target.store.tables;
  return instances
    .values()
    .map(({ checks, service: { ID } }) =>
      [
        floatingByService.get(ID).node,
        ID,
        ...checks.flatMap(({ CheckID, Status }) => [CheckID, Status]),
      ].join(' '),
    )
    .sort();
}

test("another cluster's snapshot yields to the present floating services, whatever they share", async () => {
  const lost = clusterWith('a', [
    'n1 moved m critical',
    'n1 former shared passing',
    'n2 saved s passing proxy',
  ]);
  lost.write(catalogRegister, registration('n1', { Check: check('serfHealth', 'critical') }));
  const present = ['n1 renamed shared warning', 'n3 moved m passing', 'n3 proxy p passing'];
  expect(await restore(clusterWith('b', present), lost)).toEqual(
    [...present, 'n1 former', 'n2 saved s passing'].sort(),
  );
});

test.each([
  ["the cluster's own snapshot", 'a', 7],
  ['any snapshot at protocol level 6', 'b', 6],
])('%s replaces them', async (_, id, level) => {
  const saved = ['n1 saved s passing'];
  expect(
    await restore(clusterWith(id, ['n1 late l passing'], level), clusterWith('a', saved, level)),
  ).toEqual(saved);
});

test('a service whose node is gone keeps waiting for another', async () => {
  const target = clusterWith('b', ['gone web w passing']);
  target.write(catalogDeregister, deregistration('gone'));
  expect(await restore(target, clusterWith('a', ['n1 web w critical']))).toEqual([]);
  expect(target.store.tables.floating.values()).toMatchObject([{ id: 'web', node: 'gone' }]);
});

test("a cluster that has received no orphan gets exactly the snapshot's services, every time", async () => {
  const staging = clusterWith('b', ['n1 own o passing'], 7, false);
  for (const saved of ['n1 first f passing', 'n1 second s passing'])
    expect(await restore(staging, clusterWith('a', [saved]))).toEqual([saved]);
});

test("a successor's second restore replaces the services of the first, except those registered since", async () => {
  const target = clusterWith('b', ['n3 kept k passing']);
  await restore(
    target,
    clusterWith('a', ['n1 web old passing', 'n1 gone g passing', 'n1 kept x critical', 'n1 again a passing']),
  );
  const parts = [floatingPart(service('again', 'again'), [])];
  target.write(floatingRegister, { node: registration('n1'), parts, replaceChecks: true });
  expect(await restore(target, clusterWith('a', ['n1 web new passing']))).toEqual([
    'n1 again',
    'n1 web new passing',
    'n3 kept k passing',
  ]);
});
