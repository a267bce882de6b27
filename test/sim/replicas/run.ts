/** Runs the simulation of damaged replicas: `node test/sim/replicas/run.ts [--seed N] [--seeds N] [--bugs] [--logs]`. */

import { parseArgs } from 'node:util';
import { searchBugs } from '../bug-search.ts';
import { BUGS } from './bugs.ts';

const SEEDS_PER_BUG = 30;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    seeds: { type: 'string', default: '1' },
    bugs: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
});

// Imported late, so that the product is loaded with the bug.
const load = () => import('./mistakes.ts');

if (values.bugs) {
  await searchBugs(BUGS, load, async ({ runMistakes }, { mistake }) => {
    for (let seed = 1; seed <= SEEDS_PER_BUG; seed++) {
      const violation = await runMistakes(seed, mistake);
      if (violation !== undefined) return { where: `seed ${seed}`, violation };
    }
    return undefined;
  });
} else {
  const { runMistakes } = await load();
  const first = Number(values.seed);
  for (let seed = first; seed < first + Number(values.seeds); seed++) {
    const violation = await runMistakes(seed, undefined, values.logs ? console.log : undefined);
    if (violation === undefined) continue;
    console.error(`seed ${seed}: ${violation}`);
    process.exitCode = 1;
  }
  if (process.exitCode === undefined) console.log(`${values.seeds} seeds from ${first}: no violation`);
}
