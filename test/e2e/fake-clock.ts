/** Shifts the wall clock of single processes with libfaketime. Their timers keep running normally. */

import { globSync, renameSync, writeFileSync } from 'node:fs';
import { missing } from './tools.ts';

const [LIBRARY] = globSync('/usr/lib/*/faketime/libfaketimeMT.so.1');

export function canFakeClocks(): boolean {
  return (LIBRARY ?? missing('libfaketime')) !== undefined;
}

/** The environment of a process whose clock follows `file`, within two seconds. */
export function fakeClockEnv(file: string): Record<string, string> {
  return {
    LD_PRELOAD: LIBRARY ?? '',
    FAKETIME_TIMESTAMP_FILE: file,
    FAKETIME_CACHE_DURATION: '1',
    FAKETIME_DONT_FAKE_MONOTONIC: '1',
    FAKETIME_FORCE_MONOTONIC_FIX: '0',
    NO_FAKE_STAT: '1',
  };
}

export function setFakeClock(file: string, daysAhead: number): void {
  writeFileSync(`${file}.new`, `${daysAhead < 0 ? '' : '+'}${daysAhead}d\n`);
  renameSync(`${file}.new`, file);
}
