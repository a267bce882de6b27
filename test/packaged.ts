/** Packages the build in `dist` once for all suites, as `npm run package` does, but with uncompressed Debian packages. */

import { execFile } from 'node:child_process';
import { globSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const ROOT = join(import.meta.dirname, '..');
const FOLDER = join(ROOT, 'dist/test-packages');
const ARTIFACTS = join(FOLDER, 'artifacts');
/** The executable's scripts, once `packagedRelease` has resolved. */
export const PACKAGED_SCRIPTS = join(FOLDER, 'scripts');

/** @returns the directory with the artifacts for this machine's architecture, which callers must not change */
export async function packagedRelease(): Promise<string> {
  const args = [`${FOLDER}.lock`, process.execPath, import.meta.filename];
  await promisify(execFile)('flock', args, { cwd: ROOT });
  return ARTIFACTS;
}

export async function packagedExecutable(): Promise<string> {
  return join(await packagedRelease(), `proconsul-linux-${process.arch}`);
}

function isCurrent(): boolean {
  const modifiedMs = (path: string): number => statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0;
  // The checksums are written last.
  const packagedMs = modifiedMs(join(ARTIFACTS, 'SHA256SUMS'));
  const inputs = globSync(['dist/node/main.js', 'package.json', '{packaging,packaging/debian,monitoring}/*']);
  return inputs.every((path) => modifiedMs(path) < packagedMs);
}

if (import.meta.main && !isCurrent()) {
  const { makeRelease } = await import('../packaging/main.ts');
  process.env.DPKG_DEB_COMPRESSOR_TYPE = 'none';
  rmSync(FOLDER, { recursive: true, force: true });
  await makeRelease(ARTIFACTS, PACKAGED_SCRIPTS, [process.arch]);
}
