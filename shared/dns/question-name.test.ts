import { expect, test } from 'vitest';
import { nameFromText } from './name.ts';
import { parseQueryName } from './question-name.ts';

test.each([
  ['web.service.team.dc1.consul', 'enterprise'],
  ['web.service.consul.ns.consul', 'enterprise'],
  ['web.service.consul.dc1.consul', 'invalid'],
  ['web.service.mesh.dc1.consul', 'invalid'],
  ['web.service.consul.dc1.mesh', 'invalid'],
])('tells a namespace from an appended search domain: %s is %s', (name, kind) => {
  const zones = { domain: ['consul'], altDomain: ['mesh'], datacenter: 'dc1' };
  expect(parseQueryName(nameFromText(name).wire, 1, zones).target.kind).toBe(kind);
});
