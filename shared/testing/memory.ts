/** Limits the process-wide memory accounting for one test, whose file needs the tag `unit-isolated`. */

import { onTestFinished } from 'vitest';
import { requestMemory } from '../http/request-memory.ts';
import { responseMemory } from '../http/response-memory.ts';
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
  Object.assign(requestMemory, { limitBytes: TEST_LIMIT_BYTES, totalBytes });
  const filler = {};
  const free = () => responseMemory.release(filler);
  onTestFinished(async () => {
    free();
    await eventually(() => responseMemory.usedBytes === 0, 'all responses to be released');
  });
  return {
    totalBytes: () => requestMemory.usedBytes,
    responseBytes: () => responseMemory.usedBytes,
    fill() {
      responseMemory.hold(filler, TEST_LIMIT_BYTES / 3);
      return free;
    },
  };
}
