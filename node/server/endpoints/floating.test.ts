import { beforeEach, describe, expect, it } from 'vitest';
import type { FloatingRegistration } from '../../../shared/model/floating.ts';
import {
  catalogDeregister,
  catalogHolders,
  catalogListNodes,
  catalogRegister,
  catalogServiceNodes,
  floatingAssign,
  floatingChecks,
  floatingDeregister,
  floatingGet,
  floatingList,
  floatingOnNode,
  floatingRegister,
  floatingResults,
  healthServiceNodes,
} from '../../rpc/endpoints.ts';
import { otherCheckOwner } from '../../state/catalog/floating-records.ts';
import { Store } from '../../state/store.ts';
import { levelRaised } from '../level-gate.ts';
import { Harness, streamOf } from '../testing/harness.ts';
import {
  check,
  deregistration,
  floatingCheck,
  floatingPart,
  healthArgs,
  registration,
  service,
  serviceArgs,
} from '../testing/samples.ts';
import { createStateMachine } from '../writes/fsm.ts';

let harness: Harness;

beforeEach(() => {
  harness = new Harness();
  for (const node of ['n1', 'n2', 'n3'])
    harness.write(catalogRegister, registration(node, { Check: check('serfHealth', 'passing') }));
});

function web(node: string, rest: Partial<FloatingRegistration> = {}): FloatingRegistration {
  const parts = [
    floatingPart(service('web', 'web', { Port: 80 }), [floatingCheck('alive', 'web', 'critical')]),
  ];
  return { node: registration(node), parts, replaceChecks: true, ...rest };
}

/** `node:status` of every instance. */
const shown = () =>
  harness
    .value(healthServiceNodes, healthArgs('web'))
    .map(({ Node, Checks }) => `${Node.Node}:${Checks.find(({ CheckID }) => CheckID === 'alive')?.Status}`);

const report = (node: string, status: string, generation: number) =>
  harness.refusal(
    catalogRegister,
    registration(node, {
      SkipNodeUpdate: true,
      Check: check('alive', status, { ServiceID: 'web', Output: 'beat' }),
      Floating: { ServiceID: 'web', Generation: generation },
    }),
  );

const failNode = (node: string) =>
  harness.write(catalogRegister, registration(node, { Check: check('serfHealth', 'critical') }));

it.each([
  [9, 'localhost', false],
  [10, 'localhost', true],
  [10, 'ip6-localhost', false],
  [11, 'ip6-localhost', true],
])(
  'at level %i, a check of %s that is registered again stays tied to its machine: %s',
  (level, host, isBound) => {
    harness.apply(levelRaised({ level }));
    for (const mark of [{ IsHomeBound: true }, {}]) {
      const definition = { CheckID: 'alive', TCP: `${host}:80`, Interval: 1e9, ...mark };
      const checks = [{ ...floatingCheck('alive', 'web', 'critical'), definition }];
      const parts = [floatingPart(service('web', 'web', { Address: '192.0.2.1' }), checks)];
      harness.write(floatingRegister, web('n1', { parts }));
    }
    expect('IsHomeBound' in harness.store.tables.floating.get('web').parts[0].checks[0].definition).toBe(
      isBound,
    );
  },
);

describe.each([
  [10, ''],
  [11, '192.0.2.1'],
])('at level %i, a port without an address has the address %j', (level, expected) => {
  const addresses = () =>
    harness.value(healthServiceNodes, healthArgs('web')).map(({ Service }) => Service.Address);
  const on = (node: string) => web(node, { node: registration(node, { SkipNodeUpdate: true }) });
  const moveTo = (node: string) =>
    harness.write(floatingAssign, { moves: [{ ...harness.value(floatingList, {})[0], node }] });

  beforeEach(() => {
    harness.apply(levelRaised({ level }));
    for (const i of [1, 2, 3])
      harness.write(catalogRegister, registration(`n${i}`, { Address: `192.0.2.${i}` }));
    harness.write(floatingRegister, on('n1'));
  });

  it('after two moves, and a registration that was decided before them', () => {
    moveTo('n2');
    moveTo('n3');
    expect(addresses()).toEqual([expected]);
    harness.write(floatingRegister, on('n3'));
    expect(addresses()).toEqual([expected]);
  });

  it('after a registration has moved it', () => {
    harness.write(floatingRegister, on('n2'));
    expect(addresses()).toEqual([expected]);
  });

  it('after its node has been removed', () => {
    harness.write(catalogDeregister, deregistration('n1'));
    moveTo('n2');
    expect(addresses()).toEqual([expected]);
  });
});

describe('a batch of check results', () => {
  const result = (generation: number, rest = {}) => ({
    serviceId: 'web',
    generation,
    checkId: 'alive',
    status: 'passing',
    output: 'beat',
    ...rest,
  });

  it('has the effect of a fenced registration, also on a check that was edited or removed', () => {
    const edit = { SkipNodeUpdate: true, Check: check('alive', 'warning', { ServiceID: 'web', Notes: 'x' }) };
    const { generation, parts } = harness.write(floatingRegister, web('n1'));
    const Check = { ...parts[0].checks[0].check, Node: 'n1', Status: 'passing', Output: 'beat' };
    const checks = () =>
      harness
        .value(healthServiceNodes, healthArgs('web'))[0]
        .Checks.map((each) => ({ ...each, CreateIndex: 0, ModifyIndex: 0 }));
    for (const disturb of [
      () => harness.write(catalogRegister, registration('n1', edit)),
      () => harness.write(catalogDeregister, deregistration('n1', { CheckID: 'alive' })),
    ]) {
      disturb();
      const Floating = { ServiceID: 'web', Generation: generation };
      harness.write(catalogRegister, registration('n1', { SkipNodeUpdate: true, Check, Floating }));
      const expected = checks();
      disturb();
      expect(harness.write(floatingResults, { node: 'N1', results: [result(generation)] })).toEqual([true]);
      expect(checks()).toEqual(expected);
    }
  });

  it('skips the results of another generation, node, service or check, and applies the rest', () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    expect(harness.write(floatingResults, { node: 'n2', results: [result(generation)] })).toEqual([false]);
    const results = [
      result(generation, { status: 'warning' }),
      result(generation - 1),
      result(generation, { serviceId: 'db' }),
      result(generation, { checkId: 'serfHealth' }),
    ];
    expect(harness.write(floatingResults, { node: 'n1', results })).toEqual([true, false, false, false]);
    expect(shown()).toEqual(['n1:warning']);
  });
});

describe("a floating service's registration", () => {
  const [ID, OTHER] = ['aaaaaaaa-0000-0000-0000-000000000001', 'aaaaaaaa-0000-0000-0000-000000000002'];
  const nodes = () => harness.value(catalogListNodes, { nodeMeta: {}, filter: '', near: '' });
  const on = (name: string, id: string) =>
    web(name, { node: registration(name, { ID: id, Address: '10.9.9.9' }) });

  it.each([
    ['change', 'db-host', ID, undefined],
    ['change', 'db-host', '', undefined],
    ['replace', 'db-host', OTHER, 'is reserved by node'],
    ['rename', 'new', ID, 'is reserved by node'],
  ])('cannot %s a node, as %s with ID "%s"', (_, name, id, refusal) => {
    harness.write(catalogRegister, registration('db-host', { ID }));
    const before = nodes();
    const message = harness.refusal(floatingRegister, on(name, id));
    expect(nodes()).toEqual(before);
    expect(message).toEqual(refusal && expect.stringContaining(refusal));
  });

  it("does not copy another machine's service without an address, which an agent of 0.10.0 would pass on", () => {
    const Service = service('web', 'web', { Port: 80 });
    harness.write(catalogRegister, registration('n2', { Address: '10.0.0.2' }));
    // An agent's last update can follow its departure, and adds its node without `serfHealth`.
    harness.write(catalogRegister, registration('home', { Address: '10.0.0.7', Service }));
    expect(harness.refusal(floatingRegister, web('n1'))).toMatch(/^503 .*Nothing was changed/);
    expect(harness.value(floatingList, {})).toEqual([]);
    expect(harness.refusal(floatingRegister, web('n1', { cas: { generation: 0 } }))).toBeUndefined();
    expect(harness.refusal(floatingRegister, web('n1'))).toBeUndefined();
  });

  it('adds an unknown node', () => {
    harness.write(floatingRegister, on('new', ID));
    expect(nodes().at(-1)).toMatchObject({ Node: 'new', ID, Address: '10.9.9.9' });
  });

  it('as a claim is refused unlogged, so that an earlier gateway looks the ID up', () => {
    const claim = web('n1', { isClaim: true });
    const { index } = harness;
    expect(harness.refusal(floatingRegister, claim)).toMatch(/another agent may have/);
    expect(harness.index).toBe(index);
  });
});

describe('a floating service', () => {
  it('is in the catalog with its checks as soon as it is placed', () => {
    const placed = harness.write(floatingRegister, web('n1'));
    expect(placed).toMatchObject({ id: 'web', node: 'n1', generation: harness.index, since: harness.index });
    expect(shown()).toEqual(['n1:critical']);
    expect(harness.value(floatingOnNode, { node: 'N1' })).toEqual([
      { id: 'web', node: 'n1', generation: harness.index },
    ]);
    expect(harness.value(floatingGet, { node: 'n1', ids: ['web', 'db'] })).toEqual([placed]);
  });

  it('is found by ID, like any other service', () => {
    harness.write(floatingRegister, web('n1'));
    harness.write(catalogRegister, registration('n2', { Service: service('WEB', 'web') }));
    const find = (kind: 'service' | 'check', id: string) => harness.value(catalogHolders, { kind, id });
    expect(find('service', 'web')).toEqual({
      Nodes: ['n1', 'n2'],
      Services: ['web', 'web'],
      Instances: [
        { ID: 'web', Address: '', Port: 80 },
        { ID: 'WEB', Address: '', Port: 0 },
      ],
      Carrier: 'n1',
    });
    expect(find('check', 'alive')).toEqual({
      Nodes: ['n1'],
      Services: ['web'],
      Instances: [{ ID: 'web', Address: '', Port: 80 }],
      Carrier: 'n1',
    });
    expect(find('check', 'serfHealth').Carrier).toBeNull();
    expect(find('service', 'other')).toEqual({ Nodes: [], Services: [], Instances: [], Carrier: null });
  });

  it('moves with the status of its checks, in one change', async () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    expect(report('n1', 'passing', generation)).toBeUndefined();
    const stop = harness.store.watches.watch(['service-health:web'], () => {
      stop();
      queueMicrotask(() => seen.push(shown()));
    });
    const seen: string[][] = [];
    expect(harness.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] })).toEqual([
      'web',
    ]);
    await undefined;
    expect(seen).toEqual([['n2:passing']]);
    expect(harness.value(floatingOnNode, { node: 'n1' })).toEqual([]);
    const [placed] = harness.value(floatingGet, { node: 'n2', ids: ['web'] });
    expect(placed).toMatchObject({
      since: harness.index,
      parts: [{ checks: [{ check: { Status: 'passing' } }] }],
    });
  });

  it('rejects updates from its previous owner', () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    harness.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] });
    expect(report('n1', 'passing', generation)).toMatch(/^500 floating service is not placed so/);
    expect(report('n2', 'passing', generation)).toMatch(/not placed so/);
    harness.write(catalogDeregister, deregistration('n2', { ServiceID: 'web', KeepFloating: true }));
    harness.write(catalogDeregister, deregistration('n2', { CheckID: 'alive', KeepFloating: true }));
    expect(shown()).toEqual(['n2:critical']);
  });

  it('is not resurrected by a late update after deregistration', () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    expect(harness.write(floatingDeregister, { id: 'web', generation: generation + 1, release: false })).toBe(
      0,
    );
    expect(harness.write(floatingDeregister, { id: 'web', generation: 0, release: false })).toBe(
      harness.index,
    );
    expect(shown()).toEqual([]);
    expect(report('n1', 'passing', generation)).toMatch(/not placed so/);
    expect(harness.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] })).toEqual([]);
    expect(harness.write(floatingDeregister, { id: 'web', generation: 0, release: false })).toBe(0);
  });

  it('is removed when its catalog entry is deregistered', () => {
    harness.write(floatingRegister, web('n1'));
    harness.write(catalogDeregister, deregistration('n1', { ServiceID: 'web' }));
    expect(harness.value(floatingList, {})).toEqual([]);
  });

  it('does not move to an unknown or failed node, or one with a conflicting ID', () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    const move = (node: string) =>
      harness.write(floatingAssign, { moves: [{ id: 'web', generation, node }] });
    expect(move('n9')).toEqual([]);
    failNode('n2');
    expect(move('n2')).toEqual([]);
    harness.write(catalogRegister, registration('n3', { Service: service('web', 'other') }));
    expect(move('n3')).toEqual([]);
    harness.write(catalogDeregister, deregistration('n3', { ServiceID: 'web' }));
    harness.write(catalogRegister, registration('n3', { Check: check('alive', 'passing') }));
    expect(move('n3')).toEqual([]);
    expect(shown()).toEqual(['n1:critical']);
  });

  it('moves on re-registration and preserves the status of retained checks', () => {
    const first = harness.write(floatingRegister, web('n1'));
    report('n1', 'passing', first.generation);
    harness.write(floatingChecks, {
      id: 'web',
      node: 'n1',
      set: [floatingCheck('more', 'web', 'warning')],
      remove: [],
    });
    const merged = harness.write(floatingRegister, web('n2', { replaceChecks: false }));
    expect(merged.parts[0]?.checks.map(({ check: { CheckID, Status } }) => `${CheckID}:${Status}`)).toEqual([
      'alive:passing',
      'more:warning',
    ]);
    expect(shown()).toEqual(['n2:passing']);
    const replaced = harness.write(floatingRegister, web('n2'));
    expect(replaced.parts[0]?.checks).toHaveLength(1);
    expect(replaced.since).toBe(merged.since);
  });

  it('keeps its last statuses while its node is not in the catalog', () => {
    const { generation } = harness.write(floatingRegister, web('n1'));
    report('n1', 'passing', generation);
    expect(harness.refusal(catalogDeregister, deregistration('n1', { KeepFloating: true }))).toMatch(
      /still carries floating services/,
    );
    harness.write(catalogDeregister, deregistration('n1'));
    expect(shown()).toEqual([]);
    harness.write(floatingAssign, { moves: [{ id: 'web', generation, node: 'n2' }] });
    expect(shown()).toEqual(['n2:passing']);
  });

  it('is not placed on a failed node, and keeps its own node from being marked failed', () => {
    harness.write(floatingRegister, web('n1'));
    const critical = registration('n1', { Check: check('serfHealth', 'critical'), UnlessFloating: true });
    expect(harness.refusal(catalogRegister, critical)).toMatch(/still carries floating services/);
    failNode('n2');
    expect(harness.refusal(floatingRegister, web('n2'))).toMatch(/not known to be alive/);
    expect(shown()).toEqual(['n1:critical']);
  });

  it('keeps the status of a replaced check, and loses a check that another service takes', () => {
    harness.raiseLevel();
    report('n1', 'passing', harness.write(floatingRegister, web('n1')).generation);
    const set = (id: string) =>
      harness.write(floatingChecks, {
        id,
        node: 'n1',
        set: [floatingCheck('alive', id, 'critical')],
        remove: [],
      });
    set('web');
    expect(shown()).toEqual(['n1:passing']);
    harness.write(floatingRegister, web('n1', { parts: [floatingPart(service('db', 'db'), [])] }));
    set('db');
    const placed = harness.value(floatingGet, { node: 'n1', ids: ['web', 'db'] });
    expect(placed.map(({ parts }) => parts[0].checks.length)).toEqual([0, 1]);
  });

  it('owns its IDs exclusively', () => {
    const sidecar = { ...floatingPart(service('web-proxy', 'web-proxy'), []), isSidecar: true };
    const [main] = web('n1').parts;
    if (main === undefined) throw new Error('a part is expected');
    harness.write(floatingRegister, web('n1', { parts: [main, sidecar] }));
    const other = { node: registration('n2'), parts: [sidecar], replaceChecks: true };
    expect(harness.refusal(floatingRegister, other)).toBe('500 Service "web-proxy" belongs to "web"');
    const rival = [floatingPart(service('db', 'db'), [floatingCheck('alive', 'db', 'passing')])];
    expect(harness.refusal(floatingRegister, web('n1', { parts: rival }))).toMatch(
      /Check "alive" belongs to "web"/,
    );
    harness.write(floatingDeregister, { id: 'web-proxy', generation: 0, release: false });
    expect(harness.value(catalogServiceNodes, serviceArgs('web-proxy'))).toEqual([]);
    expect(shown()).toEqual(['n1:critical']);
  });

  it('can be released to its owner agent', () => {
    harness.write(floatingRegister, web('n1'));
    harness.write(floatingDeregister, { id: 'web', generation: 0, release: true });
    expect(harness.value(floatingList, {})).toEqual([]);
    expect(shown()).toEqual(['n1:critical']);
  });
});

it('placements survive a snapshot, and snapshots without placements still load', async () => {
  const empty = await harness.snapshot();
  const { generation } = harness.write(floatingRegister, web('n1'));
  const bytes = await harness.snapshot();
  const store = new Store();
  await createStateMachine(store).restore(streamOf(bytes));
  expect(store.tables.floatingByCheck.get('alive')).toMatchObject({ id: 'web', node: 'n1', generation });
  expect([...store.tables.floatingByNode.entries()]).toHaveLength(1);
  expect(empty.includes('floating')).toBe(false);
  await expect(createStateMachine(new Store()).restore(streamOf(empty))).resolves.toBeUndefined();
});

it('wakes the watchers of a service without an address when the level begins to mark it', () => {
  const parts = [floatingPart(service('monitor', 'monitor', { Port: 0, Address: '' }), [])];
  harness.write(floatingRegister, { ...web('n1'), parts });
  const read = () => harness.read(healthServiceNodes, healthArgs('monitor'));
  const before = read();
  expect(before.value[0].HasNoAddress).toBeUndefined();
  let isWoken = false;
  harness.store.watches.watch(before.topics, () => {
    isWoken = true;
  });
  harness.raiseLevel();
  expect([isWoken, read().value[0].HasNoAddress, read().index > before.index]).toEqual([true, true, true]);
});

it('finds the owner of a check in a long list after that list has changed', () => {
  const checks = Array.from({ length: 40 }, (_, i) => floatingCheck(`c${i}`, 'web', 'passing'));
  harness.write(floatingRegister, web('n1', { parts: [floatingPart(service('web', 'web'), checks)] }));
  const owners = () => ['c0', 'added'].map((id) => otherCheckOwner(harness.store.tables, id, 'db'));
  expect(owners()).toEqual(['web', undefined]);
  const set = [floatingCheck('added', 'web', 'passing')];
  harness.write(floatingChecks, { id: 'web', node: 'n1', set, remove: ['c0'] });
  expect(owners()).toEqual([undefined, 'web']);
});
