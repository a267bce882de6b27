/** The model test of a secured cluster at greater length, and proof that it finds known faults. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { checkHistories } from '../sim/secured/history.ts';
import { REVERTS } from '../sim/secured/reverts.ts';

const RUN = join(import.meta.dirname, '../sim/secured/run.ts');

test('generated histories match the model', () =>
  checkHistories({ seed: 2, numRuns: 10, endOnFailure: true }));

test.each(REVERTS)('the model finds $name', async ({ caughtBy, name, skip }) => {
  const run = promisify(execFile)(process.execPath, [
    RUN,
    `--revert=${name}`,
    '--seed=1',
    `--path=${skip}`,
    '--runs=30',
  ]);
  await expect(run).rejects.toMatchObject({ code: 1, stderr: expect.stringMatching(caughtBy) });
});
