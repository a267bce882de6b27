import { expect, test } from 'vitest';
import { sleep } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { textResponse } from '../../http/message.ts';
import { kindOf } from '../../http/request-kind.ts';
import { internalRead } from '../../upstream/request.ts';
import { outcomeOf } from './outcome.ts';
import { retrying } from './retry.ts';

const retryOperation = (env, request, attempt) =>
  retrying({ ...env, settings: { retryDeadlineMs: 1000 } }, request, async () =>
    outcomeOf(request, await attempt()),
  );

test('a write is repeated if there was no leader to commit it', async () => {
  const env = simulatedEnv(1);
  const request = { ...internalRead('/', []), kind: kindOf('PUT', '/v1/agent/check/register') };
  const responses = [textResponse(500, 'rpc error making call: No cluster leader'), textResponse(200, '')];
  const outcome = retryOperation(env, request, async () => responses.shift());
  await env.clock.advanceAsync(1000);
  expect((await outcome).response.status).toBe(200);
});

test("a blocking query's wait does not use up its retries", async () => {
  const env = simulatedEnv(1);
  const request = internalRead('/v1/agent/service/web?hash=1&wait=70s', []);
  let attempts = 0;
  const outcome = retryOperation(env, request, async () => {
    if (++attempts > 2) return textResponse(200, '');
    await sleep(env.clock, 20_000);
    throw new ConsulError('timeout', 503, 'moving', { applied: 'no' });
  });
  await env.clock.advanceAsync(45_000);
  expect((await outcome).response.status).toBe(200);
});
