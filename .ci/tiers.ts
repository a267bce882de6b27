// Checks that `.ci/run` runs every test file that git knows, in exactly one Vitest project.

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { relative } from 'node:path';
import manifest from '../package.json' with { type: 'json' };
import type { Tier } from '../test/tier.ts';

const commands = `${readFileSync('.ci/run', 'utf8')}\n${manifest.scripts.test}`;
const projects = new Set(commands.match(/(?<=--project )[\w-]+/g));

const files = execFileSync('git', ['ls-files', '-z', '--cached', '--others', '--exclude-standard'], {
  encoding: 'utf8',
})
  .split('\0')
  .filter((path) => /\.(test|spec)\.[cm]?[jt]sx?$/.test(path) && existsSync(path))
  // The manual's site is a separate package, whose build runs its tests.
  .filter((path) => !path.startsWith('docs/.vitepress/'));
const all = filesOf('all');
for (const file of files) {
  const count = all.filter((each) => each === file).length;
  if (count === 1) continue;
  console.error(`${file} is in ${count} of the projects that .ci/run runs: see test/suites.ts`);
  process.exitCode = 1;
}
console.log(
  `${files.length} test files: ${filesOf('default').length} in the default tier, ${all.length} in all`,
);

function filesOf(tier: Tier): string[] {
  const args = ['node_modules/vitest/vitest.mjs', 'list', '--filesOnly', '--json'];
  const env = { ...process.env, PROCONSUL_TIER: tier };
  const listed: { file: string; projectName: string }[] = JSON.parse(
    execFileSync(process.execPath, args, { env, encoding: 'utf8' }),
  );
  return listed.filter(({ projectName }) => projects.has(projectName)).map(({ file }) => relative('.', file));
}
