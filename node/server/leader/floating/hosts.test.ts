import { expect, test } from 'vitest';
import { betterHosts, successors, witnesses } from './hosts.ts';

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

test('a service leaves a server for a client agent, and then stays', () => {
  const hosts = [host('s1'), host('c1')];
  expect([names(betterHosts(on('s1'), false, hosts)), betterHosts(on('c1'), false, hosts)]).toEqual([
    'c1',
    [],
  ]);
});

test.each([
  ['the destination has opted out', on('s1'), false, [host('c1', { isDraining: true })]],
  ['a node check of the destination fails', on('s1'), false, [host('c1', { isHealthy: false })]],
  ['the destination runs no scripts', on('s1', SCRIPT), false, [host('c1')]],
  ['its address would change', on('s1', {}, ''), false, [host('c1')]],
  ['an alias check or a session depends on its node', on('s1'), true, [host('c1')]],
])('a service is not rebalanced if %s', (_, record, isPinned, others) => {
  expect(betterHosts(record, isPinned, [host('s1', { runsScripts: true }), ...others])).toEqual([]);
});

test('a drain moves even a pinned service without an address', () => {
  expect(names(betterHosts(on('c1', {}, ''), true, [host('c1', { isDraining: true }), host('s1')]))).toBe(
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
  expect(names(betterHosts(record, false, hosts))).not.toContain('c1');
});

test('an agent that would ignore status codes neither gets nor witnesses their check, and gives it up', () => {
  const check = { HTTP: 'http://x/', PassingStatusCodes: [401] };
  const hosts = [host('c1'), host('c2'), host('s1', { knowsStatusCodes: true })];
  const choices = (record) =>
    [successors(record, hosts), witnesses(record, check, 0, hosts), betterHosts(record, false, hosts)].map(
      names,
    );
  expect(choices(on('s1', check))).toEqual(['', '', '']);
  expect(choices(on('c1', check))).toEqual(['s1', 's1', 's1']);
});
