/**
 * Runs the reachability simulation: `node test/sim/reachability/run.ts [--seed N] [--seeds N] [--bug NAME] [--bugs] [--logs]`.
 * `--resume-ttl` sets `resume_ttl_on_listen`.
 * With a planted bug it runs only seeds of that bug's theme, and stops at the first violation.
 */

import { parseArgs } from 'node:util';
import { type Finding, searchBugs } from '../bug-search.ts';
import { plant } from '../bugs.ts';
import { BUGS } from './bugs.ts';

const SEEDS_PER_BUG = 100;

const { values } = parseArgs({
  options: {
    seed: { type: 'string' },
    seeds: { type: 'string', default: '1' },
    bug: { type: 'string' },
    bugs: { type: 'boolean', default: false },
    'resume-ttl': { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
});

// Imported late, so that the product is loaded with the bug.
const load = () => import('./world.ts');
type Simulator = Awaited<ReturnType<typeof load>>;

if (values.bugs) await searchBugs(BUGS, load, (simulator, { seed }) => search(simulator, seed));
else await simulate();

async function simulate(): Promise<void> {
  const bug = BUGS.find(({ name }) => name === values.bug);
  if (bug !== undefined) plant(bug);
  else if (values.bug !== undefined)
    throw new Error(`--bug must be one of ${BUGS.map(({ name }) => name).join(', ')}`);
  const { runReachability, THEMES } = await load();
  const first = Number(values.seed ?? bug?.seed ?? Date.now() % 1e9);
  let moves = 0;
  for (let run = 0; run < Number(values.seeds); run++) {
    const seed = first + run * (bug === undefined ? 1 : THEMES.length);
    const outcome = await runReachability(seed, values.logs ? console.log : undefined, values['resume-ttl']);
    moves += outcome.moves;
    if (outcome.violations.length === 0) continue;
    console.error(`seed ${seed}: ${outcome.violations.join('\n')}`);
    process.exitCode = 1;
    if (bug !== undefined) break;
  }
  if (process.exitCode === undefined)
    console.log(`${values.seeds} seeds from ${first}: no violation, ${moves} moves`);
}

async function search({ runReachability, THEMES }: Simulator, first: number): Promise<Finding | undefined> {
  for (let run = 0; run < SEEDS_PER_BUG; run++) {
    const seed = first + run * THEMES.length;
    const { violations } = await runReachability(seed);
    if (violations.length > 0) return { where: `seed ${seed}`, violation: violations.join('\n') };
  }
  return undefined;
}
