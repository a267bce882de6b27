/** Runs checks against the C library's resolver while a zone does not answer; see slow-names-scenario.ts. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, test } from 'vitest';
import { canUseNamespaces } from '../tools.ts';

const SETUP = `ip link set lo up && mount -t tmpfs tmpfs /dev/shm &&
printf '127.0.0.1 localhost listed.dead.test\\n' >/dev/shm/hosts &&
printf 'hosts: files dns\\n' >/dev/shm/nsswitch.conf &&
printf 'nameserver 127.0.0.1\\nsearch empty.test live.test\\noptions timeout:30 attempts:5\\n' >/dev/shm/resolv.conf &&
for name in hosts nsswitch.conf resolv.conf; do mount --bind /dev/shm/$name /etc/$name || exit; done && exec "$@"`;

test.runIf(canUseNamespaces())(
  'a slow name delays only its own checks, which blame the lookup',
  async ({ signal }) => {
    const scenario = join(import.meta.dirname, 'slow-names-scenario.ts');
    const args = ['--net', '--mount', 'sh', '-c', SETUP, 'sh', process.execPath, scenario];
    const { stdout } = await promisify(execFile)('unshare', args, { signal, killSignal: 'SIGKILL' });
    const { before, slow, during, after } = JSON.parse(stdout);
    expect(before).toEqual(['passing', 'passing', 'passing', 'passing']);
    expect(during).toEqual(before);
    expect(slow).toHaveLength(5);
    for (const result of slow)
      expect(result).toEqual({
        status: 'critical',
        output: expect.stringMatching(/lookup \w+\.dead\.test: i\/o timeout/),
      });
    expect(after).toBe('passing');
  },
);
