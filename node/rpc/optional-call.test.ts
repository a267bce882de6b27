import { expect, test } from 'vitest';
import { OptionalCall, REFUSAL_MAX_AGE_MS } from './optional-call.ts';

test('a refusal selects the fallback for a while, and another error does not', async () => {
  let nowMs = 0;
  const call = new OptionalCall({ monotonicMs: () => nowMs }, (error) => error === 'refused');
  await expect(call.attempt(() => Promise.reject('failed'))).rejects.toBe('failed');
  expect(await call.attempt(() => Promise.reject('refused'))).toBeUndefined();
  expect(await call.attempt(async () => 'sent')).toBeUndefined();
  nowMs = REFUSAL_MAX_AGE_MS;
  expect(await call.attempt(async () => 'sent')).toBe('sent');
});
