import { describe, expect, test } from 'vitest';
import { DEREGISTERED, itemKey } from '../../../shared/model/final-removals.ts';
import { catalogDeregister, catalogRegister } from '../../rpc/endpoints.ts';
import { absentItemsOf, departuresOf } from '../../state/catalog/absent-items.ts';
import { itemDigest } from '../../state/catalog/item-digest.ts';
import { absenceEnded } from '../leader/floating/returning-agents.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness } from '../testing/harness.ts';
import { deregistration, registration, service } from '../testing/samples.ts';

const ID = '00000000-0000-4000-8000-000000000001';
const OTHER_ID = '00000000-0000-4000-8000-000000000002';
const [REMOVED, LEFT] = ['removed', 'left'].map((id) => itemKey('service', id));
const repeating = (id, nodeId = ID) =>
  registration('a', { ID: nodeId, Service: service(id, 'web'), Repeats: [itemKey('service', id)] });

/** Agent `a` has left with two services, of which one was deregistered. */
function afterAbsence(level) {
  const harness = new Harness();
  harness.apply(levelRaised({ level }));
  for (const id of ['removed', 'left']) harness.write(catalogRegister, repeating(id));
  harness.write(catalogDeregister, deregistration('a', { ServiceID: 'removed', IsFinal: true }));
  harness.write(catalogDeregister, deregistration('a', { KeepFloating: true }));
  return harness;
}

async function reopened(harness) {
  const again = new Harness();
  await again.machine.restore(ReadableStream.from([await harness.snapshot()]));
  return again;
}

describe.each([
  ['at level 10', async () => afterAbsence(10)],
  ['at level 11', async () => afterAbsence(11)],
  ['after an upgrade', async () => afterAbsence(10).raiseLevel()],
  ['after a restart', () => reopened(afterAbsence(11))],
  ['after a restart at level 10 and an upgrade', async () => (await reopened(afterAbsence(10))).raiseLevel()],
])('%s', (_, open) => {
  test('a returning agent may repeat what it had, but not what was removed', async () => {
    const harness = await open();
    expect(departuresOf(harness.store.tables, LEFT)).toMatchObject([{ Node: 'a', ID: 'left' }]);
    expect(harness.refusal(catalogRegister, repeating('removed'))).toContain(DEREGISTERED + REMOVED);
    harness.write(catalogRegister, repeating('left'));
    expect(departuresOf(harness.store.tables, LEFT)).toEqual([]);
  });

  test('a new registration ends the removal', async () => {
    const harness = await open();
    harness.write(catalogRegister, { ...repeating('removed'), Repeats: [] });
    expect(harness.refusal(catalogRegister, repeating('removed'))).toBeUndefined();
  });
});

test('another agent with the name ends the departure, but not the removal', () => {
  const harness = afterAbsence(11);
  harness.write(catalogRegister, repeating('removed', OTHER_ID));
  expect(absentItemsOf(harness.store.tables, ID, 'a')).toMatchObject([{ fate: 'removed' }]);
});

test("an agent's account ends only the records that it has covered", () => {
  const harness = afterAbsence(11);
  const fates = () => absentItemsOf(harness.store.tables, ID, 'a').map(({ fate }) => fate);
  const account = { node: 'a', nodeId: ID, dropped: [itemDigest(REMOVED)] };
  harness.apply(absenceEnded({ ...account, index: 1 }));
  expect(fates()).toEqual(['removed', 'left']);
  harness.apply(absenceEnded({ ...account, index: harness.index, dropped: [] }));
  expect(fates()).toEqual(['removed']);
  harness.apply(absenceEnded({ ...account, index: harness.index }));
  expect(fates()).toEqual([]);
});
