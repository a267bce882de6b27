/** Delays the durable writes of real processes, as shared storage under load does. Needs Linux and a C compiler. */

import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

export function canSlowDisks(): boolean {
  return process.platform === 'linux' && spawnSync('cc', ['--version']).status === 0;
}

export class SlowDisks implements Disposable {
  /** Affects the processes that are started with these variables. */
  readonly env: Readonly<Record<string, string>>;
  readonly #folder = mkdtempSync(join(tmpdir(), 'slow-disks-'));
  readonly #delays = join(this.#folder, 'delays');

  constructor() {
    const library = join(this.#folder, 'slow-disk.so');
    execFileSync('cc', ['-shared', '-fPIC', '-o', library, join(import.meta.dirname, 'slow-disk.c')]);
    writeFileSync(this.#delays, new Uint32Array(2));
    this.env = { LD_PRELOAD: library, SLOW_DISK_DELAYS: this.#delays };
  }

  /** Each write from now on takes a random time in this range. 0 ends the fault. */
  delay(minMs: number, maxMs = minMs): void {
    // The processes have mapped the file, so it must not be truncated.
    writeFileSync(this.#delays, Uint32Array.of(minMs, maxMs), { flag: 'r+' });
  }

  [Symbol.dispose](): void {
    rmSync(this.#folder, { recursive: true, force: true });
  }
}
