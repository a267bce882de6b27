/** Packs the single executable and its systemd units as a Debian package. */

import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  cpSync,
  globSync,
  mkdirSync,
  mkdtempDisposableSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import manifest from '../package.json' with { type: 'json' };
import { normalizeModes } from './file-modes.ts';
import { sourceDateSeconds } from './source-date.ts';

const ROOT = join(import.meta.dirname, '..');

/** Debian architecture names, keyed by `process.arch`. */
export const DEBIAN_NAMES: Readonly<Record<string, string>> = { x64: 'amd64', arm64: 'arm64' };

interface Contents {
  readonly version: string;
  /** As in `process.arch`. */
  readonly arch: string;
  readonly executable: string;
  /** The path of the executable's license notices. */
  readonly notices: string;
}

/** Only warns if `dpkg-deb` is not installed. @param destination a directory, or the package's path */
export function makeDebianPackage(
  { version, arch, executable, notices }: Contents,
  destination: string,
): void {
  using work = mkdtempDisposableSync(join(tmpdir(), 'proconsul-debian-'));
  const root = join(work.path, 'root');
  const source = (name: string) => join(ROOT, 'packaging/debian', name);
  const put = (from: string, to: string, mode = 0o644) => {
    cpSync(from, join(root, to));
    chmodSync(join(root, to), mode);
  };
  put(executable, 'usr/bin/proconsul', 0o755);
  symlinkSync('proconsul', join(root, 'usr/bin/proconsul-gateway'));
  put(source('defaults.json'), 'usr/share/proconsul/defaults.json');
  // A user's tokens and keys may lie beside these files.
  for (const path of globSync('monitoring/*.{json,yml}', { cwd: ROOT }))
    put(join(ROOT, path), `usr/share/proconsul/${path}`);
  put(join(ROOT, 'LICENSE'), 'usr/share/doc/proconsul/copyright');
  put(notices, `usr/share/doc/proconsul/${basename(notices)}`);
  mkdirSync(join(root, 'etc/proconsul.d'), { recursive: true });
  for (const script of ['postinst', 'prerm']) put(source(script), `DEBIAN/${script}`, 0o755);
  mkdirSync(join(root, 'usr/lib/systemd/system'), { recursive: true });
  for (const unit of ['proconsul.service', 'proconsul-gateway.service'])
    writeFileSync(
      join(root, 'usr/lib/systemd/system', unit),
      readFileSync(source(unit), 'utf8') + readFileSync(source('hardening.conf'), 'utf8'),
    );
  const control = `Package: proconsul
Version: ${version}
Architecture: ${DEBIAN_NAMES[arch]}
Maintainer: The Proconsul authors
Section: net
Priority: optional
Depends: libc6 (>= 2.28), libstdc++6, libatomic1, passwd
Description: ${manifest.description}
`;
  writeFileSync(join(root, 'DEBIAN/control'), control);
  normalizeModes(root);
  try {
    const args = ['--root-owner-group', ...compression(), '--build', root, destination];
    execFileSync('dpkg-deb', args, {
      env: { ...process.env, SOURCE_DATE_EPOCH: `${sourceDateSeconds()}` },
      stdio: ['ignore', 'ignore', 'inherit'],
    });
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    process.stderr.write('Skipping the Debian package: dpkg-deb is not installed.\n');
  }
}

/**
 * Debian 11's dpkg cannot read zstd, and higher levels of xz take minutes. The variables are dpkg-deb's own, which the
 * flags would override.
 */
function compression(): string[] {
  const { DPKG_DEB_COMPRESSOR_TYPE = 'xz', DPKG_DEB_COMPRESSOR_LEVEL = '1' } = process.env;
  return [`-Z${DPKG_DEB_COMPRESSOR_TYPE}`, `-z${DPKG_DEB_COMPRESSOR_LEVEL}`];
}
