/** Starts Consul and Proconsul with the same generated command lines. PROCONSUL_SEED selects them. */

import { expect, test } from 'vitest';
import { CURRENT } from '../../../launch/member.ts';
import { canUseNamespaces, findConsul } from '../../e2e/tools.ts';
import { SEED } from '../../seed.ts';
import { combinedLines } from '../../start-verdicts/command-lines.ts';
import { isExplained } from '../../start-verdicts/differences.ts';
import { isRecordedRelease, recordedVerdicts } from '../../start-verdicts/table.ts';
import { observedVerdict } from '../../start-verdicts/verdicts.ts';

const COUNT = Number(process.env.PROCONSUL_STEPS ?? 40);
const program = findConsul();

/** Another release of Consul has other rules, so the table's combinations stand in for it. */
const cases: { line: readonly string[]; consul?: string }[] =
  program !== undefined && isRecordedRelease(program)
    ? combinedLines(SEED, COUNT).map((line) => ({ line }))
    : recordedVerdicts().slice(-COUNT);

test.skipIf(!canUseNamespaces()).for(cases)('command line %#', async ({ line, consul: recorded }) => {
  const [consul, proconsul] = await Promise.all([
    recorded ?? observedVerdict([program], line),
    observedVerdict([process.execPath, CURRENT.agent], line),
  ]);
  const verdicts = { line, consul, proconsul };
  expect(isExplained(verdicts), JSON.stringify(verdicts)).toBe(true);
});
