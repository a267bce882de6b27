/** Runs the model test: `node test/sim/secured/run.ts [--seed N] [--runs N] [--path P] [--revert NAME] [--bugs] [--shrink] [--logs]`. */

import { parseArgs } from 'node:util';
import { messageOf } from '../../../shared/errors.ts';
import { type Finding, searchBugs } from '../bug-search.ts';
import { plant } from '../bugs.ts';
import { REVERTS, type Revert } from './reverts.ts';

const RUNS_PER_REVERT = 30;

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    runs: { type: 'string', default: '100' },
    path: { type: 'string', default: '' },
    revert: { type: 'string' },
    bugs: { type: 'boolean', default: false },
    shrink: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
});

// Imported late, so that the product is loaded with the revert.
const load = () => import('./history.ts');

if (values.bugs) await searchBugs(REVERTS, load, search);
else await simulate();

async function simulate(): Promise<void> {
  if (values.revert !== undefined) {
    const revert = REVERTS.find(({ name }) => name === values.revert);
    if (revert === undefined)
      throw new Error(`--revert must be one of ${REVERTS.map(({ name }) => name).join(', ')}`);
    plant(revert);
  }
  const { checkHistories } = await load();
  try {
    const parameters = {
      seed: Number(values.seed),
      numRuns: Number(values.runs),
      path: values.path,
      endOnFailure: !values.shrink,
    };
    await checkHistories(parameters, values.logs ? console.log : undefined);
    console.log(`${values.runs} histories from seed ${values.seed} match the model`);
  } catch (error) {
    console.error(`${messageOf(error instanceof Error && error.cause)}\n${messageOf(error)}`);
    process.exitCode = 1;
  }
}

async function search(
  { checkHistories }: Awaited<ReturnType<typeof load>>,
  { skip }: Revert,
): Promise<Finding | undefined> {
  try {
    await checkHistories({ seed: 1, numRuns: RUNS_PER_REVERT, path: String(skip), endOnFailure: true });
    return undefined;
  } catch (error) {
    const [, path] = /path: "(\d+)/.exec(messageOf(error)) ?? [];
    return { where: `history ${path}`, violation: messageOf(error instanceof Error && error.cause) };
  }
}
