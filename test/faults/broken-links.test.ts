/**
 * Runs the broken-links scenario of the fault-injection harness, and prints its report.
 *
 * @module-tag starts-first
 */

import { expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../launch/process.ts';
import { canUseNamespaces, findPrometheus, hasTool } from '../e2e/tools.ts';

test.runIf(canUseNamespaces() && hasTool('nft') && hasTool('dig') && findPrometheus())(
  'DNS and Prometheus keep healthy floating services while two links are broken',
  async () => {
    const run = startProcess({
      name: 'chaos',
      args: [`${import.meta.dirname}/../chaos/main.ts`, '--broken-links'],
    });
    onTestFinished(() => run.stop());
    const { code } = await run.exited;
    process.stdout.write(run.output());
    expect(code, run.output()).toBe(0);
    expect(run.output()).toMatch(/^ok +DNS lists every healthy instance: 0 of \d{3,} /m);
  },
);
