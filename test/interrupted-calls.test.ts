/** A gateway recognizes an agent's transient errors by their text, and neither program imports the other. */

import { expect, test } from 'vitest';
import { textResponse } from '../gateway/http/message.ts';
import { mayHaveApplied, unwrappedError, verdictOf } from '../gateway/upstream/retry-rules.ts';
import { REROUTED } from '../node/rpc/pending-calls.ts';

test('a gateway retries a keyed write that an agent took off a slow server, and no other write', async () => {
  const failure = {
    kind: 'answer',
    text: await unwrappedError(textResponse(REROUTED.status, REROUTED.message)),
  };
  expect(mayHaveApplied(failure)).toBe(true);
  expect([verdictOf(failure, 'once'), verdictOf(failure, 'if-not-applied')]).toEqual(['later', 'answer']);
});
