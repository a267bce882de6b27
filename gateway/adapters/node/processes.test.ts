import { expect, test } from 'vitest';
import { parseSettings } from '../../settings.ts';
import { processCount } from './processes.ts';

test.each([
  [undefined, 2, 2],
  [undefined, 32, 8],
  ['auto', 32, 8],
  ['0', 32, 32],
  ['12', 2, 12],
])('GATEWAY_PROCESSES=%s on %i cores starts %i', (GATEWAY_PROCESSES, cores, expected) => {
  expect(processCount(parseSettings({ GATEWAY_NODES: 'a:1', GATEWAY_PROCESSES }), cores)).toBe(expected);
});
