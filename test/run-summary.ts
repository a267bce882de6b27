/** A Vitest reporter that appends durations and failures to two files, from which `.ci/run` makes its summary. */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { Reporter } from 'vitest/node';

/** A message that includes logs has its cause at one end. */
const LINES_PER_END = 8;
const MAX_LINE_LENGTH = 300;

export function runSummary(folder: string): Reporter {
  const record = (
    title: string,
    [first]: readonly { readonly message: string; readonly diff?: unknown }[] = [],
  ) => {
    if (first === undefined) return;
    const lines = stripVTControlCharacters(`${first.message}\n${first.diff ?? ''}`)
      .trimEnd()
      .split('\n');
    if (lines.length > 2 * LINES_PER_END) lines.splice(LINES_PER_END, lines.length - 2 * LINES_PER_END, '…');
    const message = lines.map((line) => `    ${line.slice(0, MAX_LINE_LENGTH)}\n`).join('');
    appendFileSync(join(folder, 'failures'), `FAIL ${title}\n${message}`);
  };
  return {
    onTestModuleEnd(module) {
      const { collectDuration, duration } = module.diagnostic();
      const seconds = String(Math.round((collectDuration + duration) / 1000)).padStart(5);
      const file = module.relativeModuleId;
      appendFileSync(join(folder, 'files'), `${seconds} s  ${file}\n`);
      record(file, module.errors());
      for (const suite of module.children.allSuites()) record(`${file} > ${suite.fullName}`, suite.errors());
      for (const test of module.children.allTests('failed'))
        record(`${file} > ${test.fullName}`, test.result().errors);
    },
    onTestRunEnd: (_, unhandledErrors) => record('an unhandled error', unhandledErrors),
  };
}
