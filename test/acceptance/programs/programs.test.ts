/**
 * Runs the configurations in docs/guides/integrations.md with the real programs, which `.ci/run` installs.
 *
 * @module-tag starts-first
 */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { TUNING_VARIABLES } from '../../tuning.ts';

/** The programs get only a loopback interface, neither the host's /run nor its cgroups, and none outlives the test. */
const UNSHARE = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
/** The shell stays as process 1 to reap orphans, which Patroni waits for. */
const SETUP =
  'ip link set lo up && mount -t tmpfs tmpfs /run && mount -t tmpfs tmpfs /sys/fs/cgroup && "$@"; exit';

test.for([
  ['balancers', 'keep all 50 instances across a leader kill: HAProxy, nginx, and HAProxy behind dnsmasq'],
  ['proxies', 'with their default limits keep 1,000 registered clients healthy: nginx and HAProxy'],
  ['consul-template', 'renders 50 instances and a key across a leader kill'],
  ['patroni', 'keeps its primary across a leader kill and fails over to its replica'],
  [
    'spring',
    'registers, discovers and reloads its configuration across a leader kill, crashes are detected, and consumers are named',
  ],
  ['vault', 'keeps its data across a leader kill and fails over to its standby'],
  ['opentofu', 'locks and stores a 2 MB state through the gateway'],
  ['traefik', 'honours maintenance mode and reaches a Connect-native service across a root rotation'],
  ['nomad', 'registers a service and reads a key with workload identities'],
  ['kubernetes', 'service accounts log in until they are deleted'],
  ['kubernetes-sync', 'mirrors two clusters across restarts, outages and expired watches'],
])('%s %s', async ([name], { signal }) => {
  const scenario = join(import.meta.dirname, `${name}.ts`);
  const args = [...UNSHARE, 'sh', '-c', SETUP, 'sh', process.execPath, scenario];
  const { stdout } = await promisify(execFile)('unshare', args, {
    env: { PATH: process.env.PATH, ...TUNING_VARIABLES },
    signal,
    killSignal: 'SIGKILL',
  });
  expect(stdout).toBe('passed\n');
});
