/** The install commands of docs/install.md, run outside the checkout. They install the last commit, not the work tree. */

import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { packClient } from '../../packaging/client-package.ts';
import { temporaryFolder } from '../e2e/agent-process.ts';
import { documentedCommands } from '../e2e/documented-commands.ts';
import { hasTool } from '../e2e/tools.ts';
import { expectExampleFailover } from './example-failover.ts';

const ROOT = join(import.meta.dirname, '../..');
/** `.ci/run` installs the older versions, each with its own npm. */
const NODES = {
  22: join(ROOT, '.cache/conda/node22/bin/node'),
  24: join(ROOT, '.cache/conda/node24/bin/node'),
  26: process.execPath,
};
type Version = keyof typeof NODES;

const folder = temporaryFolder();
afterAll(() => folder.remove());

/** Runs with the given Node first on the PATH, and without the checkout's tools. */
async function run(version: Version, cwd: string, program: string, ...args: string[]): Promise<string> {
  const system = (process.env.PATH ?? '').split(':').filter((entry) => !entry.includes('node_modules'));
  const env = {
    ...process.env,
    PATH: [dirname(NODES[version]), ...system].join(':'),
    npm_config_audit: 'false',
    npm_config_prefer_offline: 'true',
    npm_config_update_notifier: 'false',
  };
  const { stdout } = await promisify(execFile)(program, args, { cwd, env }).catch((error) => {
    throw new Error(error.message + error.stdout);
  });
  return stdout.trim();
}

function createProject(name: string): string {
  const path = join(folder.path, name);
  mkdirSync(path);
  writeFileSync(join(path, 'package.json'), '{}');
  return path;
}

const smoke = (version: Version, cwd: string) =>
  run(version, cwd, 'node', join(import.meta.dirname, 'smoke.ts'));

describe.runIf([NODES[22], NODES[24]].every((path) => hasTool(`"${path}"`)))('installation', () => {
  const clone = join(folder.path, 'my clone 项目');
  const project = createProject('my project 项目');
  let tarball = '';

  beforeAll(async () => {
    await run(22, folder.path, 'git', 'clone', '--quiet', ROOT, clone);
    tarball = join(clone, await run(22, clone, 'npm', 'pack', '--silent'));
    await run(22, project, 'npm', 'install', tarball, 'typescript@5.9.3');
    cpSync(join(clone, 'docs/examples'), project, { recursive: true });
  });

  test.each([22, 26] as const)('the tarball of a fresh clone works on Node %i', async (version) => {
    expect(await smoke(version, project)).toContain(`with Node v${version}.`);
  });

  test('the quick-start example type-checks and runs', async () => {
    await run(
      24,
      project,
      'node_modules/.bin/tsc',
      '--noEmit',
      '--strict',
      '--skipLibCheck',
      '--module',
      'nodenext',
      'quick-start.mts',
    );
    expect(await run(24, project, 'node', 'quick-start.mts')).toMatch(/^api-\S+ \d+ no orders$/);
  });

  test('the example caller has no failed GET while a replica and the leader are killed', () =>
    expectExampleFailover(project, NODES[22]));

  test('the client package installs alone', async () => {
    const cwd = createProject('client');
    await run(22, cwd, 'npm', 'install', packClient(clone, folder.path));
    expect(readdirSync(join(cwd, 'node_modules'))).toEqual(['.package-lock.json', 'proconsul-client']);
    const program =
      "import { createClient } from 'proconsul-client'; console.log(typeof createClient().lock);";
    for (const file of ['a.mts', 'a.cts']) writeFileSync(join(cwd, file), program);
    await run(
      22,
      cwd,
      join(project, 'node_modules/.bin/tsc'),
      '--strict',
      '--skipDefaultLibCheck',
      '--module',
      'node16',
      'a.mts',
      'a.cts',
    );
    for (const file of ['a.mjs', 'a.cjs']) expect(await run(22, cwd, 'node', file)).toBe('function');
  });

  describe('with the defaults of npm 12', () => {
    const tools = createProject('npm 12');
    const prefix = join(folder.path, 'global');
    const [fromCheckout = '', fromTarball = '', fromGit = ''] = documentedCommands('install.md', 'npm');
    const shell = (cwd: string, commands: string) => {
      const variables = `PATH="${tools}/node_modules/.bin:$PATH" npm_config_prefix="${prefix}" REPOSITORY="${pathToFileURL(ROOT)}"`;
      return run(26, cwd, 'sh', '-ec', `export ${variables}\n${commands}`);
    };

    beforeAll(async () => {
      await run(26, tools, 'npm', 'install', 'npm@12.2.3');
      expect(await shell(tools, 'npm --version')).toMatch(/^12\./);
    });

    test('a global install provides both commands, and its tarball works in a project', async () => {
      await run(26, folder.path, 'git', 'clone', '--quiet', ROOT, 'proconsul');
      await shell(join(folder.path, 'proconsul'), fromCheckout);
      expect(await run(26, prefix, 'bin/proconsul', 'version')).toContain('+proconsul.');
      expect(await run(26, prefix, 'bin/proconsul-gateway', '-h')).toContain('GATEWAY_NODES');
      const cwd = createProject('tarball');
      await shell(cwd, fromTarball);
      expect(await smoke(24, cwd)).toContain('with Node v24.');
    });

    test('a git install works', async () => {
      const cwd = createProject('git');
      await shell(cwd, fromGit);
      expect(await smoke(26, cwd)).toContain('with Node v26.');
    });
  });

  test('the launcher finds the programs in a path with spaces and Chinese characters', async () => {
    const script = `const { AGENT_PROGRAM, GATEWAY_PROGRAM } = require('./launch/pool.ts');
      [AGENT_PROGRAM, GATEWAY_PROGRAM].every(fs.existsSync)`;
    expect(await run(26, clone, 'node', '-p', script)).toBe('true');
  });

  test.each(['commonjs', 'node16'])(
    'TypeScript 5 compiles a CommonJS client with --module %s',
    async (module) => {
      writeFileSync(
        join(project, 'program.ts'),
        `import { createClient, type HealthEntry } from 'proconsul/client';
      // @ts-expect-error the types are not \`any\`
      export type Misspelled = HealthEntry['Servcie'];
      console.log(typeof createClient().kv.get);`,
      );
      await run(
        22,
        project,
        'node_modules/.bin/tsc',
        '--strict',
        '--skipDefaultLibCheck',
        '--module',
        module,
        'program.ts',
      );
      expect(await run(22, project, 'node', '--no-experimental-require-module', 'program.js')).toBe(
        'function',
      );
    },
  );

  test('the package contains the Workers module and its configuration', async () => {
    const script = "import('proconsul/worker').then((worker) => console.log(typeof worker.default.fetch))";
    expect(await run(26, project, 'node', '-e', script)).toBe('function');
    const installed = join(project, 'node_modules/proconsul');
    const [, main] = /^main = "(.+)"$/m.exec(readFileSync(join(installed, 'wrangler.toml'), 'utf8')) ?? [];
    expect(existsSync(`${installed}/${main}`)).toBe(true);
  });
});
