import { expect, test } from 'vitest';
import { OPERATIONS } from '../../../shared/model/api/operations.ts';
import { routingOf } from './virtual-agent.ts';

test.each([
  ['PUT', 'service/register', 'register-service: '],
  ['PUT', 'service/deregister/a/b', 'remove-service: a/b'],
  ['PUT', 'service/maintenance/a', 'service-owner: a'],
  ['GET', 'service/a', 'service-owner: a'],
  ['GET', 'service/register', 'service-owner: register'],
  ['GET', 'health/service/id/a', 'service-owner: a'],
  ['GET', 'health/service/name/a', 'merge-health: a'],
  ['PUT', 'check/pass/a', 'heartbeat: a'],
  ['PUT', 'check/deregister/a', 'remove-check: a'],
  ['GET', 'check/pass/a', 'any-agent: '],
  ['PUT', 'check/pass/', 'any-agent: '],
  ['PUT', 'service/deregister', 'any-agent: '],
  ['GET', 'services', 'merge-lists: '],
  ['GET', 'members', 'any-agent: '],
  ['PUT', 'join/10.0.0.1', 'any-agent: 10.0.0.1'],
  ['PUT', 'maintenance', 'node-maintenance: '],
  ['PUT', 'token/default', 'every-agent: default'],
  ['PUT', 'leave', 'named-agent: '],
  ['GET', 'leave', 'any-agent: '],
])('%s /v1/agent/%s', (method, path, call) => {
  expect(routingOf(method, `/v1/agent/${path}`).join(': ')).toBe(call);
});

test('exactly the agent operations declare their routing', () => {
  for (const { path, routing } of Object.values(OPERATIONS))
    expect(routing !== undefined, path).toBe(path.startsWith('/v1/agent/'));
});
