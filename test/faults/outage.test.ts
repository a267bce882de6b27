/**
 * Runs the outage scenario of the fault-injection harness, and prints its report.
 *
 * @module-tag starts-first
 */

import { expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../launch/process.ts';
import { PHASES } from '../chaos/outage/report.ts';
import { canUseNamespaces } from '../e2e/tools.ts';
import { packagedExecutable } from '../packaged.ts';

test.skipIf(!canUseNamespaces()).each([
  ['kill', 'executable', '4'],
  ['pause', 'dist', '1'],
])(
  'DNS, discovery, metrics and heartbeats outlast the servers (%s, %s, processes: %s)',
  async (fault, build, processes) => {
    const run = startProcess({
      name: 'chaos',
      args: [`${import.meta.dirname}/../chaos/main.ts`, '--outage', fault, '--processes', processes],
      env: build === 'executable' ? { PROCONSUL_EXECUTABLE: await packagedExecutable() } : {},
    });
    onTestFinished(() => run.stop());
    const { code } = await run.exited;
    const report = run.output();
    process.stdout.write(report);
    expect(code, report).toBe(0);
    for (const phase of PHASES) expect(report).toMatch(new RegExp(`^${phase} +[1-9]\\d* +\\d+\\.\\d `, 'm'));
    expect(report).toMatch(/^write gap for the cut leader: \d+ ms, ending -?\d+ ms after the election/m);
  },
);
