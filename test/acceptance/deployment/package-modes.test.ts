/** Packages a copy of the built checkout that only its owner can read. */

import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { hasTool } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');

/** Prints the mode and path of everything that is neither 0644, nor a directory or built script with 0755. */
const SCRIPT = `
{ git -C "$ROOT" ls-files --cached --others --exclude-standard; echo dist; } |
  tar -C "$ROOT" --exclude='dist/*packages*' -cf - -T - | tar --no-same-permissions -xf -
ln -s "$ROOT/node_modules" .
echo secret >monitoring/private.token
"$NODE" packaging/main.ts ${process.arch} >&2
cd dist/packages
stat -c '%A executable' proconsul-linux-*
dpkg-deb --ctrl-tarfile *.deb >control.tar
dpkg-deb --fsys-tarfile *.deb >data.tar
for archive in *.tar *.tgz; do tar -tvf $archive; done |
  awk '!/^(-rw-r--r--|drwxr-xr-x|l|-rwxr-xr-x.* package.dist)/ || /share.*private.token/ { print $1, $6 }' | LC_ALL=C sort
`;

test.runIf(process.platform === 'linux' && hasTool('dpkg-deb')).each(['027', '077'])(
  'every user can read the packages of a checkout with umask %s',
  async (umask) => {
    const folder = temporaryFolder();
    onTestFinished(() => folder.remove());
    const env = {
      ...process.env,
      ROOT,
      NODE: process.execPath,
      DPKG_DEB_COMPRESSOR_TYPE: 'none',
      SOURCE_DATE_EPOCH: '1700000000',
    };
    const args = ['-eo', 'pipefail', '-c', `umask ${umask}${SCRIPT}`];
    const { stdout } = await promisify(execFile)('bash', args, { cwd: folder.path, env });
    const programs = [
      'executable',
      './postinst',
      './prerm',
      './usr/bin/proconsul',
      'package/packaging/proconsul-gateway.cjs',
      'package/packaging/proconsul.cjs',
    ];
    expect(stdout.trim().split('\n')).toEqual(programs.map((path) => `-rwxr-xr-x ${path}`));
  },
);
