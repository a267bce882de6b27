/** Assigns each test file to a Vitest project and a tier, by its folder or by a `@module-tag`. */

import { globSync, readFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import type { Tier } from './tier.ts';

const ROOT = join(import.meta.dirname, '..');

/** Each project's folders. The first match counts, unless a tag names a project. */
const FOLDERS = {
  smoke: ['test/smoke'],
  e2e: ['test/e2e', 'test/chaos'],
  kubernetes: ['test/acceptance/helm'],
  acceptance: ['test/acceptance'],
  compute: ['test/compute'],
  faults: ['test/faults'],
  'unit-vite': ['gateway/ui'],
  'unit-isolated': [],
  unit: ['bench', 'gateway', 'launch', 'node', 'packaging', 'shared', 'test'],
};

export type Project = keyof typeof FOLDERS;

export const PROJECTS = Object.keys(FOLDERS) as Project[];

export interface TestFile {
  /** Relative to the repository, with forward slashes. */
  readonly path: string;
  readonly tags: readonly string[];
  readonly project: Project | undefined;
}

export function testFiles(tier: Tier): TestFile[] {
  const patterns = FOLDERS.unit.map((folder) => `${folder}/**/*.test.{ts,tsx}`);
  return globSync(patterns, { cwd: ROOT })
    .map((path) => readTestFile(path.replaceAll(sep, '/')))
    .filter((file) => tier === 'all' || isInDefaultTier(file));
}

function isInDefaultTier({ project, tags }: TestFile): boolean {
  if (tags.includes('nightly') || tags.includes('long')) return false;
  if (project === 'compute' || project === 'kubernetes') return false;
  return project !== 'acceptance' || tags.includes('default-tier');
}

function readTestFile(path: string): TestFile {
  const tags: string[] = readFileSync(join(ROOT, path), 'utf8').match(/(?<=\* @module-tag )[\w-]+/g) ?? [];
  const project =
    PROJECTS.find((name) => tags.includes(name)) ??
    PROJECTS.find((name) => FOLDERS[name].some((folder) => path.startsWith(`${folder}/`)));
  return { path, tags, project };
}
