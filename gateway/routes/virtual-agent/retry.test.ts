import { expect, test } from 'vitest';
import { NOT_PLACED } from '../../../shared/model/floating.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { textResponse } from '../../http/message.ts';
import { internalRead } from '../../upstream/request.ts';
import { internalRequest } from './agents.ts';
import { retryOperation } from './retry.ts';

test('a write is repeated if its service moved before the commit', async () => {
  const env = simulatedEnv(1);
  const request = internalRequest(internalRead('/', []), 'PUT', '/v1/agent/check/register', {});
  const responses = [
    textResponse(500, `rpc error making call: ${NOT_PLACED}: "web" on n1`),
    textResponse(200, ''),
  ];
  const outcome = retryOperation({ ...env, retryDeadlineMs: 1000 }, request, async () => responses.shift());
  await env.clock.advanceAsync(1000);
  expect((await outcome).status).toBe(200);
});

test('a retry does not claim that nothing was changed after an attempt with an unknown outcome', async () => {
  const env = simulatedEnv(1);
  const request = {
    ...internalRequest(internalRead('/', []), 'PUT', '/v1/agent/service/register', {}),
    requestId: 'a.1.1',
  };
  const lost = textResponse(500, 'leadership lost while committing log');
  const responses = [lost, textResponse(503, 'Nothing was changed.')];
  const outcome = retryOperation({ ...env, retryDeadlineMs: 1000 }, request, async () => responses.shift());
  await env.clock.advanceAsync(1000);
  expect([await outcome, responses]).toEqual([lost, []]);
});
