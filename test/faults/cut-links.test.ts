/** Runs the cut-links scenario of the fault-injection harness, and prints its report. */

import { expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../launch/process.ts';
import { canUseNamespaces, hasTool } from '../e2e/tools.ts';

test.runIf(canUseNamespaces() && hasTool('nft') && hasTool('ss'))(
  'answers stay current and dead connections are replaced while single links are cut',
  async () => {
    const run = startProcess({
      name: 'chaos',
      args: [`${import.meta.dirname}/../chaos/main.ts`, '--cut-links'],
    });
    onTestFinished(() => run.stop());
    const { code } = await run.exited;
    process.stdout.write(run.output());
    expect(code, run.output()).toBe(0);
    expect(run.output().match(/^ok /gm)).toHaveLength(18);
  },
);
