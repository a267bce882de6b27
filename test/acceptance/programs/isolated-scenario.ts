/** Runs a scenario in namespaces of its own. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { TUNING_VARIABLES } from '../../tuning.ts';

/** The programs get only a loopback interface, neither the host's /run nor its cgroups, and none outlives the test. */
const UNSHARE = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
/** The shell stays as process 1 to reap orphans, which Patroni waits for. */
const SETUP =
  'ip link set lo up && mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /sys/fs/cgroup && "$@"; exit';

/** @returns the scenario's standard output */
export async function runIsolated(name: string, signal: AbortSignal): Promise<string> {
  const scenario = join(import.meta.dirname, `${name}.ts`);
  const args = [...UNSHARE, 'sh', '-c', SETUP, 'sh', process.execPath, scenario];
  const { stdout } = await promisify(execFile)('unshare', args, {
    env: { PATH: process.env.PATH, ...TUNING_VARIABLES },
    signal,
    killSignal: 'SIGKILL',
  });
  return stdout;
}
