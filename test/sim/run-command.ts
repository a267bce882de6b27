/** Runs a simulator's command line from a test. Node runs the product faster than Vitest's module runner does. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { SIMULATION_FLAGS } from '../tuning.ts';

const MAX_OUTPUT_BYTES = 64 << 20;

export interface CommandResult {
  readonly isSuccess: boolean;
  /** Standard output, followed by standard error. */
  readonly output: string;
}

/** @param script relative to `test/sim` */
export function runCommand(script: string, ...args: readonly string[]): Promise<CommandResult> {
  return new Promise((resolve) => {
    const flags = [
      ...SIMULATION_FLAGS,
      '--disable-warning=ExperimentalWarning',
      join(import.meta.dirname, script),
      ...args,
    ];
    execFile(process.execPath, flags, { maxBuffer: MAX_OUTPUT_BYTES }, (error, stdout, stderr) =>
      resolve({ isSuccess: error === null, output: stdout + stderr }),
    );
  });
}

/** Runs a script that must succeed. @returns its output */
export async function simulate(script: string, ...args: readonly string[]): Promise<string> {
  const { isSuccess, output } = await runCommand(script, ...args);
  expect(isSuccess, `node test/sim/${script} ${args.join(' ')}\n${output}`).toBe(true);
  return output;
}

/** Runs a script once with `--bugs`, and defines a test for each bug. Call it in a `describe` block. */
export function testPlantedBugs(script: string, bugs: readonly { readonly name: string }[]): void {
  let output = '';
  beforeAll(async () => {
    ({ output } = await runCommand(script, '--bugs'));
    // Shows which recorded seeds no longer expose their bugs at once.
    console.log(output);
  });
  test.each(bugs)('$name is caught', ({ name }) => {
    expect(output).toContain(`caught ${name} in `);
  });
}
