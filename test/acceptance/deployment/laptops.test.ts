/** The README's commands under the restrictions of macOS and Windows, imitated on Linux. */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import manifest from '../../../package.json' with { type: 'json' };
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** Unit tests that use sockets and mention another loopback address. */
const USES_SOCKETS = /node:(net|dgram)'|pool-fixture/;
const OTHER_LOOPBACK = /'127\.0\.0\.(?!1\b)/;

/** Runs Node with a network of its own. @param cwd receives Windows' pipe names, as socket files */
function imitating(platform: string, cwd: string, ...args: string[]) {
  const preload = new URL('../../imitate-platform.ts', import.meta.url);
  const child = startProcess({
    name: platform,
    args,
    env: { PROCONSUL_IMITATE: platform, NODE_OPTIONS: `--import=${preload}`, NO_COLOR: '1' },
    wrapper: ['unshare', '--net', `--wd=${cwd}`, 'sh', '-c', 'ip link set lo up && exec "$@"', 'sh'],
  });
  onTestFinished(() => child.stop('SIGTERM', 60_000));
  return child;
}

test('scripts use no syntax that cmd.exe lacks, unless they need Linux', () => {
  const portable = Object.values(manifest.scripts).filter((script) => !script.includes('unshare '));
  expect(portable.filter((script) => /['$`;*\\]|(^|&& )(\w+=|\.\/|rm |cp )/.test(script))).toEqual([]);
});

test.runIf(canUseNamespaces()).each(['darwin', 'win32'])('%s: npm start works', async (platform) => {
  const folder = temporaryFolder();
  onTestFinished(() => folder.remove());
  const start = imitating(platform, folder.path, join(ROOT, 'launch/start.ts'), '-data-dir=data');
  await eventually(() => start.output() !== '', 'the start');
  expect(start.output()).toContain('Proconsul is running');
});

test.runIf(canUseNamespaces())('darwin: the unit tests that depend on addresses pass', async () => {
  const files = globSync('{gateway,node,shared}/**/*.test.ts', { cwd: ROOT }).filter((file) => {
    const source = readFileSync(join(ROOT, file), 'utf8');
    return USES_SOCKETS.test(source) && OTHER_LOOPBACK.test(source);
  });
  expect(files).not.toEqual([]);
  const flags = ['--project=unit', '--tags-filter=!long', '--maxWorkers=1', '--reporter=dot'];
  const vitest = imitating('darwin', ROOT, 'node_modules/vitest/vitest.mjs', 'run', ...flags, ...files);
  expect((await vitest.exited).code, vitest.output()).toBe(0);
});
