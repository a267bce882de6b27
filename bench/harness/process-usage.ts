/** Reads process resource usage from /proc. Reports zero if it is unavailable. */

import { readdirSync, readFileSync } from 'node:fs';

/** Ticks of /proc/PID/stat are hundredths of a second wherever Linux runs Node. */
const TICK_US = 10_000;

/** User and system time of the processes together, microseconds. */
export function cpuUs(pids: readonly number[]): number {
  let ticks = 0;
  for (const pid of pids) {
    // The name in parentheses may hold blanks; utime and stime are the 14th and 15th field.
    const fields = readProc(pid, 'stat').split(') ')[1]?.split(' ') ?? [];
    ticks += Number(fields[11] ?? 0) + Number(fields[12] ?? 0);
  }
  return ticks * TICK_US;
}

/** The total time that the main thread was runnable but waiting for a core. */
export function starvedMs(pid: number): number {
  return Number(readProc(pid, `task/${pid}/schedstat`).split(' ')[1] ?? 0) / 1e6;
}

/** The running child processes. */
export function childrenOf(pid: number): number[] {
  const text = readProc(pid, `task/${pid}/children`).trim();
  return text === '' ? [] : text.split(' ').map(Number);
}

/** Resident memory, KiB. */
export function residentKib(pid: number): number {
  return Number(/VmRSS:\s+(\d+)/.exec(readProc(pid, 'status'))?.[1] ?? 0);
}

/** Anonymous resident memory, KiB. It excludes the executable, which all processes of a program share. */
export function privateKib(pid: number): number {
  return Number(/RssAnon:\s+(\d+)/.exec(readProc(pid, 'status'))?.[1] ?? 0);
}

function readProc(pid: number, file: string): string {
  try {
    return readFileSync(`/proc/${pid}/${file}`, 'utf8');
  } catch {
    // The process has exited or the system is not Linux.
    return '';
  }
}

/** CPU time in microseconds by thread ID. The main thread's ID equals the PID. */
function threadUs(pid: number): ReadonlyMap<number, number> {
  return new Map(
    readdirSync(`/proc/${pid}/task`).map((thread) => {
      const [ranNs = '0'] = readFileSync(`/proc/${pid}/task/${thread}/schedstat`, 'utf8').split(' ');
      return [Number(thread), Number(ranNs) / 1000];
    }),
  );
}

/** Like `cpuUs`, to the microsecond, but without the threads that have ended. */
export function preciseCpuUs(pids: readonly number[]): number {
  return pids.flatMap((pid) => [...threadUs(pid).values()]).reduce((sum, us) => sum + us, 0);
}
