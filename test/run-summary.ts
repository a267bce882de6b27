/** A Vitest reporter that appends durations and failures to two files, from which `.ci/run` makes its summary. */

import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { stripVTControlCharacters } from 'node:util';
import type { Reporter } from 'vitest/node';

const MAX_MESSAGE_LINES = 20;
const MAX_LINE_LENGTH = 300;

export function runSummary(folder: string): Reporter {
  const record = (title: string, [first]: readonly { readonly message: string }[] = []) => {
    if (first === undefined) return;
    const lines = stripVTControlCharacters(first.message).split('\n', MAX_MESSAGE_LINES);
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
