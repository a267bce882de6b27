/** @module-tag unit-isolated */

import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import { expect, onTestFinished, test, vi } from 'vitest';
import { SWEEP_MS } from '../load/limits.ts';
import { eventually } from '../testing/eventually.ts';
import { SendQueue } from './stalls.ts';

test.runIf(process.platform === 'linux')(
  'a sweep starts no read while the last one is under way',
  async () => {
    const { promise, resolve } = Promise.withResolvers();
    const readFile = vi.spyOn(files, 'readFile').mockReturnValue(promise);
    syncBuiltinESMExports();
    onTestFinished(() => {
      readFile.mockRestore();
      syncBuiltinESMExports();
    });
    const reads = () => readFile.mock.calls.filter(([path]) => path === '/proc/net/tcp').length;
    const queue = new SendQueue();
    for (let sweep = 0; sweep < 5; sweep++) queue.hasChanged({}, sweep * SWEEP_MS);
    expect(reads()).toBe(1);
    resolve('');
    await eventually(() => {
      queue.hasChanged({}, 5 * SWEEP_MS);
      return reads() === 2;
    });
  },
);
