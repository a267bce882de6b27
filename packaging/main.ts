/**
 * `npm run package [-- x64 arm64]`: writes the release artifacts to `dist/packages`: the npm tarballs, a single executable
 * and a Debian package (if `dpkg-deb` is installed) per architecture, their license notices and their checksums.
 */

import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  mkdirSync,
  mkdtempDisposableSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { NOTICES_FILE } from '../node/cli/license-notices.ts';
import manifest from '../package.json' with { type: 'json' };
import { packClient } from './client-package.ts';
import { DEBIAN_NAMES, makeDebianPackage } from './debian-package.ts';
import { bundleScripts, makeExecutable } from './executable.ts';
import { normalizeModes } from './file-modes.ts';

const ROOT = join(import.meta.dirname, '..');

if (import.meta.main) {
  const given = process.argv.slice(2);
  using work = mkdtempDisposableSync(join(tmpdir(), 'proconsul-package-'));
  await makeRelease(
    join(ROOT, 'dist/packages'),
    work.path,
    given.length > 0 ? given : Object.keys(DEBIAN_NAMES),
  );
}

/** Replaces the directory `out`. @param work receives the executable's scripts */
export async function makeRelease(out: string, work: string, arches: readonly string[]): Promise<void> {
  for (const arch of arches)
    if (!Object.hasOwn(DEBIAN_NAMES, arch))
      throw new Error(`Unsupported architecture ${arch}; expected one of ${Object.keys(DEBIAN_NAMES)}`);
  rmSync(out, { recursive: true, force: true });
  mkdirSync(out, { recursive: true });
  packProject(out);
  packClient(ROOT, out);
  await bundleScripts(work);
  const notices = join(out, NOTICES_FILE);
  cpSync(join(work, NOTICES_FILE), notices);
  for (const arch of arches) {
    const executable = join(out, `proconsul-linux-${arch}`);
    makeExecutable(work, arch, executable);
    makeDebianPackage({ version: manifest.version, arch, executable, notices }, out);
  }
  writeChecksums(out);
}

/** npm selects the files but keeps their modes, so its tarball is packed a second time. */
function packProject(out: string): void {
  const pack = (cwd: string) =>
    execFileSync('npm', ['pack', '--silent', '--ignore-scripts', `--pack-destination=${out}`], {
      cwd,
      encoding: 'utf8',
    }).trim();
  using work = mkdtempDisposableSync(join(tmpdir(), 'proconsul-npm-'));
  execFileSync('tar', ['-xf', join(out, pack(ROOT)), '-C', work.path]);
  const copy = join(work.path, 'package');
  normalizeModes(copy);
  pack(copy);
}

/** In the format of `sha256sum --check`. */
function writeChecksums(out: string): void {
  const sha256 = (name: string): string =>
    createHash('sha256')
      .update(readFileSync(join(out, name)))
      .digest('hex');
  const lines = readdirSync(out)
    .sort()
    .map((name) => `${sha256(name)}  ${name}\n`);
  writeFileSync(join(out, 'SHA256SUMS'), lines.join(''));
}
