import { describe, expect, test } from 'vitest';
import { fakeMember } from '../../testing/fake-gossip.ts';
import { Harness } from '../../testing/harness.ts';
import { betterHosts, firstSuccessor, hostsOf, successors, witnesses } from './hosts.ts';

const host = (name, traits) => ({
  name,
  key: name,
  address: `${name}.example`,
  isServer: name.startsWith('s'),
  isDraining: false,
  isHealthy: true,
  runsScripts: false,
  ...traits,
});
const on = (node, definition = { TCP: 'x:1' }, Address = '192.0.2.1') => ({
  id: 'web',
  node,
  parts: [{ service: { Address }, checks: [{ definition }] }],
});
const names = (hosts) => hosts.map(({ name }) => name).join(' ');
const SCRIPT = { ScriptArgs: ['true'] };

test('an agent that the servers refuse as outdated gets no service', () => {
  const members = ['9', '10'].map((pc_level) =>
    fakeMember(`c${pc_level}`, { dc: 'dc1', pc_level, pc_http: '127.0.0.1:1' }),
  );
  const hosts = hostsOf(members, { datacenter: 'dc1' }, new Harness().store.tables);
  expect(names(successors(on('gone'), hosts))).toBe('c10');
});

test('the first successor is the best of all, whatever the agents and the service are', () => {
  const traits = [
    {},
    { isDraining: true },
    { isHealthy: false },
    { runsScripts: true },
    { address: '192.0.2.1' },
  ];
  const definitions = [{ TCP: 'x:1' }, SCRIPT, { DockerContainerID: 'c', ...SCRIPT }, { AliasService: 'db' }];
  for (let n = 0; n < traits.length ** 4; n++) {
    const hosts = ['s1', 's2', 'c1', 'c2'].map((name, at) =>
      host(name, traits[Math.floor(n / traits.length ** at) % traits.length]),
    );
    for (const definition of definitions) {
      const record = { ...on(n % 3 === 0 ? 'c1' : '', definition), id: `web-${n}` };
      expect(firstSuccessor(record, hosts)).toBe(successors(record, hosts)[0]);
    }
  }
});

test('a service leaves a server for a client agent, and then stays', () => {
  const hosts = [host('s1'), host('c1')];
  expect([names(betterHosts(on('s1'), 'none', hosts)), betterHosts(on('c1'), 'none', hosts)]).toEqual([
    'c1',
    [],
  ]);
});

test.each([
  ['the destination has opted out', on('s1'), 'none', [host('c1', { isDraining: true })]],
  ['a node check of the destination fails', on('s1'), 'none', [host('c1', { isHealthy: false })]],
  ['the destination runs no scripts', on('s1', SCRIPT), 'none', [host('c1')]],
  ['its address would change', on('s1', {}, ''), 'none', [host('c1')]],
  ['an alias check depends on its node', on('s1'), 'alias', [host('c1')]],
  ['a session depends on its node', on('s1'), 'session', [host('c1')]],
])('a service is not rebalanced if %s', (_, record, pin, others) => {
  expect(betterHosts(record, pin, [host('s1', { runsScripts: true }), ...others])).toEqual([]);
});

test('a drain moves even a pinned service without an address', () => {
  expect(names(betterHosts(on('c1', {}, ''), 'alias', [host('c1', { isDraining: true }), host('s1')]))).toBe(
    's1',
  );
});

test('a failover prefers an agent that can run the checks, and skips one that has opted out', () => {
  const hosts = [host('c1'), host('c2', { isDraining: true }), host('s1', { runsScripts: true })];
  expect(names(successors(on('c0', SCRIPT), hosts))).toBe('s1 c1');
});

test('a script gets a second opinion only where scripts are enabled', () => {
  const hosts = [host('c1'), host('c2'), host('s1', { runsScripts: true })];
  expect(
    [true, false].map((isScript) => names(witnesses(on('c1'), isScript ? SCRIPT : {}, 0, hosts))),
  ).toEqual(['s1', 'c2 s1']);
});

test.each([5, 64, 65, 128, 200])('every one of %i agents is the first witness of some attempt', (count) => {
  const hosts = Array.from({ length: count + 1 }, (_, n) => host(`c${n}`));
  const first = Array.from(
    { length: 20 * count },
    (_, attempt) => witnesses(on('c0'), {}, attempt, hosts)[0],
  );
  expect(new Set(first).size).toBe(count);
});

test("a check of localhost runs only on its agent's machine or the service's", () => {
  const hosts = [
    host('s1'),
    host('s2', { address: 's1.example' }),
    host('c1'),
    host('c2', { address: '192.0.2.1' }),
  ];
  const record = on('s1', { HTTP: 'http://localhost:9100/' });
  expect(names(witnesses(record, { TCP: ':80' }, 0, hosts))).toBe('c2 s2');
  expect(witnesses(record, { TCP: '192.0.2.1:80' }, 0, hosts)).toHaveLength(3);
  expect(names(betterHosts(record, 'none', hosts))).not.toContain('c1');
});

describe('a check of a container or unit', () => {
  const UNIT = { OSService: 'cache' };
  const CONTAINER = { DockerContainerID: 'cache', ScriptArgs: ['true'] };
  const home = (traits) => host('s1', { address: '192.0.2.1', ...traits });
  const others = [host('c1', { runsScripts: true }), host('c2', { runsScripts: true })];
  const choices = (record, hosts, pin = 'none') => ({
    better: names(betterHosts(record, pin, hosts)),
    witnesses: names(witnesses(record, record.parts[0].checks[0].definition, 0, hosts)),
  });

  test.each([
    ['a unit', UNIT, {}],
    ['a container', CONTAINER, { runsScripts: true }],
    ['a machine whose node check fails', UNIT, { isHealthy: false }],
  ])('goes to its machine, even if an alias check pins it: %s', (_, check, traits) => {
    const hosts = [...others, home(traits)];
    expect(choices(on('c1', check), hosts, 'alias')).toEqual({ better: 's1', witnesses: 's1' });
    expect(successors(on('c0', check), hosts)[0].name).toBe('s1');
  });

  test.each([{}, { isDraining: true }, { isStopping: true }, { isIsolated: true }, { isHealthy: false }])(
    'stays there, without a witness: %j',
    (traits) => {
      expect(choices(on('s1', UNIT), [...others, home(traits)])).toEqual({ better: '', witnesses: '' });
    },
  );

  test.each([
    [{ isDraining: true }, 's1 c2'],
    [{ isStopping: true }, 's1 c2'],
    [{ isHealthy: false }, 's1 c2'],
    [{}, 's1'],
  ])(
    'can leave another agent that has to give it up, in case its machine refuses it: %j',
    (traits, better) => {
      expect(choices(on('c1', UNIT), [host('c1', traits), host('c2'), home()]).better).toBe(better);
    },
  );

  test('has the other agents of its machine as witnesses and destinations', () => {
    const hosts = [
      ...others,
      home(),
      host('c3', { address: '2001:db8::1' }),
      host('s2', { address: '2001:db8::1' }),
    ];
    expect(choices(on('s2', UNIT, '2001:DB8:0::1'), hosts)).toEqual({ better: 'c3', witnesses: 'c3' });
  });

  test("leaves the service's other checks their witnesses", () => {
    expect(witnesses(on('s1', UNIT), { TCP: '192.0.2.1:80' }, 0, [...others, home()])).toHaveLength(2);
  });

  test.each([
    ['no agent has its address', on('c1', UNIT, '192.0.2.9'), {}],
    ['that agent takes no floating services', on('c1', UNIT), { isDraining: true }],
    ['that agent runs no scripts', on('c1', CONTAINER), {}],
    ['it is a script', on('c1', SCRIPT), { runsScripts: true }],
  ])('floats like any other if %s', (_, record, traits) => {
    const elsewhere = [...others, home({ ...traits, address: '192.0.2.2' })];
    expect(choices(record, [...others, home(traits)])).toEqual(choices(record, elsewhere));
    expect(choices(record, elsewhere).witnesses).toContain('c2');
  });
});
