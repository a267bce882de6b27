import { expect, test } from 'vitest';
import { agentCall } from './virtual-agent.ts';

test.each([
  ['PUT', 'service/register', 'register service: '],
  ['PUT', 'service/deregister/a/b', 'remove service: a/b'],
  ['PUT', 'service/maintenance/a', 'service owner: a'],
  ['GET', 'service/a', 'service owner: a'],
  ['GET', 'service/register', 'service owner: register'],
  ['GET', 'health/service/id/a', 'service owner: a'],
  ['GET', 'health/service/name/a', 'merge health: a'],
  ['PUT', 'check/pass/a', 'heartbeat: a'],
  ['PUT', 'check/deregister/a', 'remove check: a'],
  ['GET', 'check/pass/a', 'one: '],
  ['PUT', 'check/pass/', 'one: '],
  ['PUT', 'service/deregister', 'one: '],
  ['GET', 'services', 'merge services: '],
  ['GET', 'members', 'one: '],
  ['PUT', 'join/10.0.0.1', 'one: '],
  ['PUT', 'maintenance', 'every: '],
  ['PUT', 'token/default', 'every: default'],
  ['PUT', 'leave', 'refuse: '],
  ['GET', 'leave', 'one: '],
])('%s /v1/agent/%s', (method, path, call) => {
  expect(agentCall(method, `/v1/agent/${path}`).join(': ')).toBe(call);
});
