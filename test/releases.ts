/** Builds earlier releases from the git history, for compatibility tests and benchmarks. */

import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { TIER } from './tier.ts';

export const RELEASES = {
  '0.1.0': 'f958578',
  '0.2.0': 'ebab94b',
  '0.3.0': 'aac5df65',
  '0.4.0': '85c62e69',
  '0.5.0': 'aaf3bd01',
  '0.6.0': '3d94c0f9',
  '0.7.0': 'f37290b9',
  '0.8.0': '7deba4e0',
  '0.9.0': 'f975ff2c',
  '0.10.0': '9ae84521',
  '0.11.0': 'b5979f1e',
} as const;

/** The only release that runs beside the current build. Earlier ones only write data for it to open. */
export const LAST_RELEASE = '0.11.0' satisfies keyof typeof RELEASES;

/** The default tier builds only the last release. */
export const TIER_RELEASES = TIER === 'all' ? Object.keys(RELEASES) : [LAST_RELEASE];

export interface ReleaseBuild {
  readonly root: string;
  /** Entry points to run with Node. */
  readonly agent: string;
  readonly gateway: string;
}

const ROOT = join(import.meta.dirname, '..');
const CACHE = join(ROOT, '.cache/releases');

/** Builds the release with its own locked dependencies, unless it is cached. Needs the full git history. */
export function releaseBuild(version: keyof typeof RELEASES): ReleaseBuild {
  return cachedBuild(version, RELEASES[version]);
}

/** The build that a benchmark's `--baseline` flag names: a release, or any commit. */
export function baselineBuild(name: string): ReleaseBuild {
  if (Object.hasOwn(RELEASES, name)) return releaseBuild(name as keyof typeof RELEASES);
  const args = ['rev-parse', '--verify', '--quiet', '--end-of-options', `${name}^{commit}`];
  const commit = spawnSync('git', args, { cwd: ROOT, encoding: 'utf8' }).stdout?.trim();
  if (!commit) throw new Error(`--baseline must be a commit or one of ${Object.keys(RELEASES).join(', ')}`);
  return cachedBuild(commit, commit);
}

function cachedBuild(name: string, commit: string): ReleaseBuild {
  const root = join(CACHE, name);
  if (!existsSync(root)) build(commit, root);
  return { root, agent: join(root, 'dist/node/main.js'), gateway: join(root, 'dist/gateway/server.js') };
}

function build(commit: string, target: string): void {
  mkdirSync(CACHE, { recursive: true });
  const cwd = mkdtempSync(`${target}-`);
  try {
    const input = execFileSync('git', ['archive', commit], { cwd: ROOT, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['-x'], { cwd, input });
    execFileSync('npm', ['ci', '--no-audit', '--no-fund', '--loglevel=error'], { cwd });
    execFileSync('npm', ['run', '--silent', 'build'], { cwd });
    // A parallel test may have finished the same build first.
    if (!existsSync(target)) renameSync(cwd, target);
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

if (import.meta.main) for (const version of TIER_RELEASES) releaseBuild(version as keyof typeof RELEASES);
