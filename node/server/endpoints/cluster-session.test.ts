import { beforeEach, describe, expect, it } from 'vitest';
import type { SessionCreateArgs } from '../../rpc/endpoints.ts';
import {
  catalogDeregister,
  catalogRegister,
  floatingAssign,
  floatingChecks,
  floatingDeregister,
  floatingRegister,
  sessionCreate,
  sessionGet,
  sessionNodeSessions,
} from '../../rpc/endpoints.ts';
import { Store } from '../../state/store.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  registration,
  service,
  sessionArgs,
} from '../testing/samples.ts';
import { createStateMachine } from '../writes/fsm.ts';

let harness: Harness;
let generation: number;

beforeEach(() => {
  harness = new Harness();
  for (const node of ['n1', 'n2'])
    harness.write(catalogRegister, registration(node, { Check: check('serfHealth', 'passing') }));
  const parts = [floatingPart(service('web', 'web'), [floatingCheck('alive', 'web', 'passing')])];
  ({ generation } = harness.write(floatingRegister, {
    node: registration('n1'),
    parts,
    replaceChecks: true,
  }));
});

const create = (rest: Partial<SessionCreateArgs> = {}) =>
  harness.write(sessionCreate, sessionArgs('', { Floating: true, NodeChecks: ['serfHealth'], ...rest }));
const info = (id: string) => harness.value(sessionGet, { id })[0];
const setCheck = (node: string, id: string, status: string, rest: object = {}) =>
  harness.write(
    catalogRegister,
    registration(node, { SkipNodeUpdate: true, Check: check(id, status, rest) }),
  );

describe('a cluster-scoped session', () => {
  it('has no node and survives node removal', () => {
    const id = create();
    expect(info(id)).toMatchObject({ ID: id, Node: '', NodeChecks: [] });
    for (const node of ['n1', 'n2']) {
      setCheck(node, 'serfHealth', 'critical');
      harness.write(catalogDeregister, deregistration(node));
      expect(harness.value(sessionNodeSessions, { node })).toEqual([]);
    }
    expect(info(id)).toBeDefined();
  });

  it.each([
    { Checks: ['serfHealth', 'alive'], NodeChecks: [] },
    { NodeChecks: ['Alive'] },
    { ServiceChecks: [{ ID: 'alive', Namespace: '' }] },
  ])('follows its check to another node and is invalidated when it fails: %j', (rest) => {
    const id = create(rest);
    expect(info(id)).toMatchObject({ Node: '' });
    harness.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] });
    harness.write(catalogDeregister, deregistration('n2'));
    expect(info(id)).toBeDefined();
    harness.write(floatingAssign, { moves: [{ id: 'web', generation: harness.index - 1, node: 'n1' }] });
    // An unrelated check with the same ID has no effect.
    harness.write(catalogRegister, registration('n2', { Check: check('alive', 'critical') }));
    expect(info(id)).toBeDefined();
    setCheck('n1', 'alive', 'critical', { ServiceID: 'web' });
    expect(info(id)).toBeUndefined();
    expect(harness.store.tables.sessionsByCheck.size).toBe(0);
  });

  const ends: readonly (readonly [string, () => unknown])[] = [
    [
      'its service is deregistered',
      () => harness.write(floatingDeregister, { id: 'web', generation: 0, release: false }),
    ],
    [
      'its service is taken out of the catalog',
      () => harness.write(catalogDeregister, deregistration('n1', { ServiceID: 'web' })),
    ],
    [
      'its check is taken out of the catalog',
      () => harness.write(catalogDeregister, deregistration('n1', { CheckID: 'alive' })),
    ],
    [
      'its check is deregistered',
      () => harness.write(floatingChecks, { id: 'web', node: 'n1', set: [], remove: ['alive'] }),
    ],
  ];
  it.each(ends)('is invalidated when %s', (_, end) => {
    const id = create({ NodeChecks: ['alive'] });
    const other = create();
    end();
    expect(info(id)).toBeUndefined();
    expect(info(other)).toBeDefined();
  });

  it('is refused when a check is missing or critical', () => {
    const refusal = (id: string) =>
      harness.refusal(sessionCreate, sessionArgs('', { Floating: true, NodeChecks: [id] }));
    expect(refusal('nope')).toBe("500 apply failed: Missing check 'nope' registration");
    setCheck('n1', 'alive', 'critical', { ServiceID: 'web' });
    expect(refusal('alive')).toBe("500 apply failed: Check 'alive' is in critical state");
  });

  it("is bound to an agent if it names one of that agent's own checks", () => {
    setCheck('n2', 'disk', 'passing');
    const id = create({ NodeChecks: ['serfHealth', 'disk'] });
    expect(info(id)).toMatchObject({ Node: 'n2', NodeChecks: ['serfHealth', 'disk'] });
    setCheck('n2', 'serfHealth', 'critical');
    expect(info(id)).toBeUndefined();
  });

  it('is in snapshots with its checks', async () => {
    const id = create({ NodeChecks: ['alive'] });
    const store = new Store();
    await createStateMachine(store).restore(streamOf(await harness.snapshot()));
    expect(store.tables.sessions.get(id)).toMatchObject({ Node: '' });
    expect(store.tables.sessionsByCheck.size).toBe(1);
  });
});
