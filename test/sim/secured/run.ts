/** Runs the model test: `node test/sim/secured/run.ts [--seed N] [--runs N] [--path P] [--revert NAME] [--shrink] [--logs]`. */

import { parseArgs } from 'node:util';
import { messageOf } from '../../../shared/errors.ts';
import { plant } from '../bugs.ts';
import { REVERTS } from './reverts.ts';

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: String(Date.now() % 1e9) },
    runs: { type: 'string', default: '100' },
    path: { type: 'string', default: '' },
    revert: { type: 'string' },
    shrink: { type: 'boolean', default: false },
    logs: { type: 'boolean', default: false },
  },
});

if (values.revert !== undefined) {
  const revert = REVERTS.find(({ name }) => name === values.revert);
  if (revert === undefined)
    throw new Error(`--revert must be one of ${REVERTS.map(({ name }) => name).join(', ')}`);
  plant(revert);
}
// Imported late, so that the product is loaded with the revert.
const { checkHistories } = await import('./history.ts');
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
