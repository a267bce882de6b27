import { describe, expect, test } from 'vitest';
import {
  isLeaderNode,
  readInstances,
  readKvEntry,
  readNode,
  readNodes,
  readPeers,
  readServices,
} from './model.ts';

test('services are counted by node, not by instance', () => {
  const row = {
    Name: 'web',
    Tags: null,
    Nodes: ['a', 'a', 'b'],
    InstanceCount: 3,
    InstanceStates: { passing: 3 },
  };
  expect(readServices([row])).toEqual([
    {
      name: 'web',
      kind: '',
      tags: [],
      instances: 3,
      nodes: ['a', 'b'],
      placements: ['a', 'a', 'b'],
      healthy: 3,
      state: 'passing',
      states: { critical: 0, warning: 0, maintenance: 0, pending: 0, unchecked: 0, passing: 3 },
      inMaintenance: 0,
      check: '',
      output: '',
      proxyFor: '',
      sidecars: [],
    },
  ]);
});

test("an instance without an address uses its node's address", () => {
  const entry = (Address: string) => ({
    Node: { Node: 'n1', Address: '10.0.0.1' },
    Service: { ID: 'web', Service: 'web', Address, Port: 80, Meta: { team: 'x' } },
    Checks: [{ CheckID: 'c', Name: '', Status: 'passing' }],
  });
  const [own, inherited] = readInstances([entry('10.9.9.9'), entry('')]);
  expect([own?.address, inherited?.address]).toEqual(['10.9.9.9', '10.0.0.1']);
  expect(own?.meta).toEqual([['team', 'x']]);
  expect(own?.checks[0]?.name).toBe('c');
});

test("assigns a node's checks to their service instances", () => {
  const node = readNode({
    Node: 'n1',
    Address: '10.0.0.1',
    Services: [
      { ID: 'consul', Service: 'consul', Port: 8300 },
      { ID: 'web', Service: 'web' },
    ],
    Checks: [
      { CheckID: 'serfHealth', Name: 'Serf', Status: 'passing' },
      { CheckID: 'w', Name: 'w', Status: 'critical', ServiceID: 'web' },
    ],
  });
  expect(node.instances.map(({ id, checks }) => [id, checks.map((check) => check.id)])).toEqual([
    ['consul', ['serfHealth']],
    ['web', ['serfHealth', 'w']],
  ]);
  expect(isLeaderNode(node, '10.0.0.1:8300')).toBe(true);
  expect(isLeaderNode(node, '10.0.0.1:8301')).toBe(false);
  expect(isLeaderNode(node, '')).toBe(false);
});

describe('tolerates malformed responses', () => {
  const shapes: unknown[] = [undefined, null, 0, 'x', [], {}, [null, 1, 'x', []], { Servers: [null] }];
  test.each(shapes.map((shape) => [shape]))('%j', (shape) => {
    for (const read of [readServices, readInstances, readNodes, readPeers])
      expect(Array.isArray(read(shape))).toBe(true);
    expect(readNode(shape).instances).toEqual([]);
    expect(readKvEntry(shape)?.key ?? '').toBe('');
  });
});
