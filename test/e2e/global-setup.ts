/** Writes the secured agent configuration once per test run, and gives the run's processes one compile cache. */

import { execFileSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestProject } from 'vitest/node';
import { securedConfig } from '../secured-config.ts';
import { temporaryFolder } from './agent-process.ts';

declare module 'vitest' {
  interface ProvidedContext {
    securedConfigFile: string;
  }
}

export function setup(project: TestProject): () => void {
  const folder = temporaryFolder();
  const config = securedConfig(folder.path);
  const file = join(folder.path, 'secured.json');
  writeFileSync(file, JSON.stringify(config));
  process.env.NODE_COMPILE_CACHE ??= join(folder.path, 'compile-cache');
  fillCompileCache(process.env.NODE_COMPILE_CACHE);
  project.provide('securedConfigFile', file);
  return folder.remove;
}

export function fillCompileCache(directory: string): void {
  const script = join(import.meta.dirname, '../fill-compile-cache.ts');
  const env = { ...process.env, NODE_COMPILE_CACHE: directory };
  execFileSync(process.execPath, ['--experimental-vm-modules', '--no-warnings', script], { env });
}
