/** Runs the comparison of timers: `node test/sim/timers/run.ts [--seed N] [--seeds N] [--bugs]`. */

import { parseArgs } from 'node:util';
import { type Finding, searchBugs } from '../bug-search.ts';
import { BUGS } from './bugs.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '10' },
    bugs: { type: 'boolean', default: false },
  },
});

// Imported late, so that the product is loaded with the bug.
const load = () => import('./world.ts');

if (values.bugs) await searchBugs(BUGS, load, search);
else {
  const finding = await search(await load());
  console.log(finding ? `${finding.where}: ${finding.violation}` : `${values.seeds} seeds: no difference`);
  if (finding) process.exitCode = 1;
}

async function search({ runTimers }: Awaited<ReturnType<typeof load>>): Promise<Finding | undefined> {
  for (let run = 0; run < Number(values.seeds); run++) {
    const seed = Number(values.seed) + run;
    const differences = await runTimers(seed);
    if (differences.length > 0) return { where: `seed ${seed}`, violation: differences.join('\n') };
  }
  return undefined;
}
