/** A child process that fails to start must leave its parent's heap and descriptors intact. */

import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { canInjectErrors, STRACE } from './strace.ts';

/** glibc then unmaps small blocks when they are freed, so a later write to one is a segmentation fault. */
const UNMAP_FREED = ['mmap_threshold=0', 'top_pad=0', 'tcache_count=0', 'mxfast=0', 'arena_max=1'];

describe.runIf(canInjectErrors())('a failed start of a child process', () => {
  test.for([
    { call: 'socketpair', error: 'ENOBUFS', when: '1+' },
    { call: 'socketpair', error: 'EACCES', when: '1+' },
    { call: 'socketpair', error: 'EMFILE', when: '1+' },
    // Only a child's second pipe fails.
    { call: 'socketpair', error: 'ENOMEM', when: '2+2' },
    // Node needs the first calls to start.
    { call: 'pipe2', error: 'EMFILE', when: '20+' },
    { call: 'pipe2', error: 'ENFILE', when: '20+' },
  ])('leaves nothing behind after $call has failed with $error', ({ call, error, when }) => {
    const { status, signal, stdout, stderr } = spawnSync(
      STRACE,
      [
        '--output=/dev/null',
        `--trace=${call}`,
        `--inject=${call}:error=${error}:when=${when}`,
        `--env=GLIBC_TUNABLES=${UNMAP_FREED.map((each) => `glibc.malloc.${each}`).join(':')}`,
        process.execPath,
        join(import.meta.dirname, 'spawning-program.ts'),
      ],
      { encoding: 'utf8', timeout: 120_000 },
    );
    expect({ status, signal }, stderr).toEqual({ status: 0, signal: null });
    expect(JSON.parse(stdout)).toEqual({ errors: [error], gained: 0 });
  });
});
