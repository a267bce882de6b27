/**
 * Preloaded into each process of the soak test: on SIGUSR2, collects garbage and reports memory usage in a file.
 * It is JavaScript because loading the TypeScript stripper would add to that usage.
 */

import { existsSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { writeHeapSnapshot } from 'node:v8';

process.on('SIGUSR2', () => {
  const file = join(process.env.PROCONSUL_SOAK_REPORTS, String(process.pid));
  // The test requests a heap snapshot with a file that holds the destination.
  if (existsSync(`${file}.snapshot`)) {
    writeHeapSnapshot(readFileSync(`${file}.snapshot`, 'utf8'));
    rmSync(`${file}.snapshot`);
  }
  const rss = process.memoryUsage.rss();
  globalThis.gc();
  // Dead buffers are swept concurrently, and the next collection waits for that.
  globalThis.gc({ type: 'minor' });
  writeFileSync(`${file}.tmp`, JSON.stringify({ ...process.memoryUsage(), rss }));
  renameSync(`${file}.tmp`, file);
});
