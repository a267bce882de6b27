/** Keeps third-party test inputs in `.cache/inputs` between runs. Nothing that is built from the sources belongs there. */

import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';

const CACHE = join(import.meta.dirname, '../.cache/inputs');
/** Keys change once per period, so that tests see the updates of Debian and of unpinned transitive dependencies. */
const PERIOD_MS = 7 * 24 * 3600 * 1000;
/** A run that started in the previous period may still use that period's entries. */
const MAX_AGE_MS = PERIOD_MS + 24 * 3600 * 1000;

const run = promisify(execFile);

/**
 * @param inputs everything that determines the entry's content, as a JSON value
 * @param fill   writes the content into an empty directory, which is renamed afterwards
 * @returns the entry's directory, which callers must not change
 */
export async function cached(
  name: string,
  inputs: unknown,
  fill: (directory: string) => Promise<unknown>,
): Promise<string> {
  const key = JSON.stringify([inputs, process.platform, process.arch, Math.floor(Date.now() / PERIOD_MS)]);
  const entry = join(CACHE, `${name}-${createHash('sha256').update(key).digest('hex').slice(0, 16)}`);
  if (existsSync(entry)) return entry;
  mkdirSync(CACHE, { recursive: true });
  removeExpired();
  const draft = mkdtempSync(`${entry}-`);
  try {
    await fill(draft);
    renameSync(draft, entry);
  } catch (error) {
    // A parallel test may have finished the same entry first.
    if (!existsSync(entry)) throw error;
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return entry;
}

/**
 * @param flags of mmdebstrap
 * @returns the path of an uncompressed tar archive with a Debian 12 root file system
 */
export async function debianRoot(...flags: string[]): Promise<string> {
  // `.ci/run` finds the mirror in apt's sources.
  const mirrors = process.env.PROCONSUL_DEBIAN_MIRROR?.split(' ') ?? [];
  const args = (target: string) => ['--quiet', ...flags, 'bookworm', target, ...mirrors];
  const entry = await cached('debian', args(''), (draft) => run('mmdebstrap', args(join(draft, 'root.tar'))));
  return join(entry, 'root.tar');
}

/** The root file system of the Helm test's images: what Node, Redis and the scripts in docker/ need. */
export const containerRoot = () =>
  debianRoot(
    '--variant=extract',
    '--include=base-files,bash,coreutils,curl,dash,diffutils,sed,gzip,libatomic1,libstdc++6,redis-server,tar',
  );

/**
 * @param spec a package with its exact version, such as `typescript@5.9.3`
 * @returns the directory with its commands
 */
export async function npmTool(spec: string): Promise<string> {
  const entry = await cached('npm', spec, (draft) =>
    run('npm', ['install', '--no-audit', '--no-fund', `--prefix=${draft}`, spec]),
  );
  return join(entry, 'node_modules/.bin');
}

function removeExpired(): void {
  for (const name of readdirSync(CACHE)) {
    const modifiedMs = statSync(join(CACHE, name), { throwIfNoEntry: false })?.mtimeMs ?? Date.now();
    if (Date.now() - modifiedMs > MAX_AGE_MS) rmSync(join(CACHE, name), { recursive: true, force: true });
  }
}
