/** @module-tag long */

import { expect, test } from 'vitest';
import { runReachability, THEMES } from './world.ts';

test.each([...THEMES.keys()])(
  'the catalog tells the truth about floating services with seed %i',
  async (seed) => {
    expect((await runReachability(seed)).violations).toEqual([]);
  },
);
