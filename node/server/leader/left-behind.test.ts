import { expect, onTestFinished, test } from 'vitest';
import { LEFT_BEHIND, PLACEHOLDER_CHECK } from '../../../shared/model/instance-state.ts';
import { catalogRegister, healthServiceChecks, NO_MODIFIERS } from '../../rpc/endpoints.ts';
import { Harness } from '../testing/harness.ts';
import { fakeLeaderContext } from '../testing/leader-context.ts';
import { check, registration, service } from '../testing/samples.ts';
import { watchLeftBehind } from './left-behind.ts';

test('the copies that a migration has left turn to warning after ten minutes', async () => {
  const harness = new Harness().raiseLevel();
  const { env } = harness;
  const add = (node, id, Status = undefined) =>
    harness.write(
      catalogRegister,
      registration(node, {
        Service: service(id, 'web'),
        Checks: Status ? [check(id, Status, { ServiceID: id })] : [],
      }),
    );
  const addToNode = (node, id, Notes = '') =>
    harness.write(catalogRegister, registration(node, { Checks: [check(id, 'passing', { Notes })] }));
  add('left', 'up', 'passing');
  add('left', 'down', 'critical');
  add('left', 'unchecked');
  add('left', 'reported', 'critical');
  for (const node of ['moved', 'mirrored']) add(node, node, 'passing');
  for (const node of ['left', 'moved']) addToNode(node, PLACEHOLDER_CHECK, LEFT_BEHIND);
  addToNode('mirrored', PLACEHOLDER_CHECK);
  addToNode('moved', 'serfHealth');
  add('left', 'external', 'passing');
  add('left', 'reported', 'passing');

  const timer = watchLeftBehind(
    fakeLeaderContext({
      env,
      tables: () => harness.store.tables,
      state: { write: async (endpoint, args) => harness.write(endpoint, args) },
    }),
  );
  onTestFinished(() => timer.cancel());
  const warned = () =>
    harness
      .value(healthServiceChecks, { ...NO_MODIFIERS, service: 'web' })
      .filter(({ Status }) => Status === 'warning')
      .map(({ ServiceID }) => ServiceID)
      .sort();
  await env.clock.advanceAsync(590_000);
  expect(warned()).toEqual([]);
  await env.clock.advanceAsync(60_000);
  expect(warned()).toEqual(['unchecked', 'up']);
  const { index } = harness;
  await env.clock.advanceAsync(1_200_000);
  expect(harness.index).toBe(index);
});
