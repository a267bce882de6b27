/** Preloaded with `--expose-gc`: prints the size of the live heap on SIGWINCH. */

import { writeSync } from 'node:fs';
import { isMainThread } from 'node:worker_threads';

if (isMainThread)
  process.on('SIGWINCH', () => {
    globalThis.gc();
    writeSync(2, `live heap: ${process.memoryUsage().heapUsed} bytes\n`);
  });
