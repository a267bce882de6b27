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
