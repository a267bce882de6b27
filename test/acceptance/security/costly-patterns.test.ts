/**
 * No regular expression blocks a server's event loop. `npm run fuzz -- --patterns` searches for longer, with a tighter limit.
 *
 * @module-tag default-tier
 */

import { expect, test } from 'vitest';
import { sendPatterns } from '../../fuzz/patterns/run.ts';
import { SEED } from '../../seed.ts';

test('patterns of the whole grammar are served or refused', { timeout: 600_000 }, async () => {
  const { outcomes, problems } = await sendPatterns({ seed: SEED, count: 30, limitMs: 500 });
  expect(problems).toEqual([]);
  for (const kind of ['filter', 'event', 'template'])
    expect(Object.keys(outcomes)).toEqual(expect.arrayContaining([`${kind} accepted`, `${kind} refused`]));
});
