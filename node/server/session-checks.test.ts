import { expect, it } from 'vitest';
import { catalogDeregister, catalogRegister, sessionCreate, sessionDestroy } from '../rpc/endpoints.ts';
import { Harness, streamOf } from './testing/harness.ts';
import { check, deregistration, registration, service, sessionArgs } from './testing/samples.ts';

const following = (name: string, rest = {}) =>
  check(name, 'critical', { Type: 'session', Definition: { SessionName: name }, ...rest });
const statuses = ({ store }: Harness) => store.tables.checks.values().map(({ Status }) => Status);

/** Session `a` depends on the check `up`, and session `b` on the check that follows `a`. */
function chain() {
  const harness = new Harness().raiseLevel();
  const Checks = [
    following('a'),
    following('b', { ServiceID: 'web' }),
    check('up', 'passing', { ServiceID: 'web' }),
  ];
  harness.write(catalogRegister, registration('n', { Service: service('web', 'web'), Checks }));
  const a = harness.write(sessionCreate, sessionArgs('n', { Name: 'a', NodeChecks: ['a', 'up'] }));
  expect(statuses(harness)).toEqual(['passing', 'critical', 'passing']);
  harness.write(sessionCreate, sessionArgs('n', { Name: 'b', NodeChecks: ['a'] }));
  expect(statuses(harness)).toEqual(['passing', 'passing', 'passing']);
  return { harness, a };
}

it('session checks follow their sessions, also after a restore', async () => {
  const { harness, a } = chain();
  await harness.store.restore(streamOf(await harness.snapshot()));
  expect(harness.store.tables.checks.values()[0]?.Output).toBe(`Session '${a}' in force`);
  harness.write(sessionDestroy, { id: a });
  expect(statuses(harness)).toEqual(['critical', 'critical', 'passing']);
  expect(harness.store.tables.checks.values()[0]?.Output).toBe(`Session '${a}' is invalid`);
  expect(harness.store.tables.sessions.values()).toEqual([]);
});

it.each([
  ['a failed check', catalogRegister, registration('n', { Check: check('up', 'critical') }), 3],
  ['registering it as critical', catalogRegister, registration('n', { Check: following('a') }), 2],
  ['removing a check', catalogDeregister, deregistration('n', { CheckID: 'up' }), 2],
  ['removing the service', catalogDeregister, deregistration('n', { ServiceID: 'web' }), 1],
  ['removing the node', catalogDeregister, deregistration('n'), 0],
])('%s ends the sessions and fails their remaining checks', (_, endpoint, request, critical) => {
  const { harness } = chain();
  harness.write(endpoint as typeof catalogRegister, request as never);
  expect(harness.store.tables.sessions.values()).toEqual([]);
  expect(statuses(harness).filter((status) => status === 'critical')).toHaveLength(critical);
  expect(harness.store.tables.checksNotPassing.values()).toHaveLength(critical);
});
