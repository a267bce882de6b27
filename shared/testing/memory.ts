/** Limits the process-wide memory accounting for one test, whose file needs the tag `unit-isolated`. */

import { onTestFinished } from 'vitest';
import { ledger } from '../load/ledger.ts';
import { eventually } from './eventually.ts';

export const TEST_LIMIT_BYTES = 192 * 1024 * 1024;

export interface LimitedMemory {
  totalBytes(): number;
  responseBytes(): number;
  /** Takes the responses' whole share, as slow downloads would. @returns a function that frees it */
  fill(): () => void;
}

/** The test fails unless all responses are released in the end. */
export function limitMemory(totalBytes = TEST_LIMIT_BYTES): LimitedMemory {
  Object.assign(ledger, { limitBytes: TEST_LIMIT_BYTES, totalBytes });
  const filler = ledger.charge('response');
  const free = () => filler.release();
  onTestFinished(async () => {
    free();
    await eventually(() => ledger.bytesOf('response') === 0, 'all responses to be released');
  });
  return {
    totalBytes: () => ledger.usedBytes,
    responseBytes: () => ledger.bytesOf('response'),
    fill() {
      filler.resize(TEST_LIMIT_BYTES / 3);
      return free;
    },
  };
}
