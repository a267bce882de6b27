/** A Vitest reporter that appends each file's duration and outcome to a list, from which `.ci/run` makes its summary. */

import { appendFileSync } from 'node:fs';
import type { Reporter } from 'vitest/node';

export function fileTimes(path: string): Reporter {
  return {
    onTestModuleEnd(module) {
      const { collectDuration, duration } = module.diagnostic();
      const seconds = String(Math.round((collectDuration + duration) / 1000)).padStart(5);
      appendFileSync(path, `${seconds} s  ${module.relativeModuleId}${module.ok() ? '' : ' FAILED'}\n`);
    },
  };
}
