/**
 * The install commands of docs/reference/deployment.md, run outside the checkout. They install the last commit, not the work tree.
 *
 * @module-tag starts-first
 */

import { execFile } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { packClient } from '../../../packaging/client-package.ts';
import { compileWithTypeScript5 } from '../../acceptance/typescript-5.ts';
import { npmTool } from '../../cache.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedCommands } from '../../e2e/documented-commands.ts';
import { environmentOf, hasAllNodes, type Version } from '../../node-versions.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** The installation in the fresh clone covers these, which are half of the download and take no part in the build. */
const TEST_TOOLS = ['@biomejs/biome', 'axe-core', 'happy-dom', 'oidc-provider', 'vitest', 'workerd', 'zod'];

const folder = temporaryFolder();
afterAll(() => folder.remove());

async function run(version: Version, cwd: string, program: string, ...args: string[]): Promise<string> {
  const env = environmentOf(version);
  const { stdout } = await promisify(execFile)(program, args, { cwd, env }).catch((error) => {
    throw new Error(error.message + error.stdout);
  });
  return stdout.trim();
}

function createProject(name: string): string {
  const path = join(folder.path, name);
  mkdirSync(path, { recursive: true });
  writeFileSync(join(path, 'package.json'), '{}');
  return path;
}

const smoke = (version: Version, cwd: string) =>
  run(version, cwd, 'node', join(import.meta.dirname, 'smoke.ts'));

describe.runIf(hasAllNodes())('installation', () => {
  const parent = join(folder.path, 'my files 项目');
  const clone = join(parent, 'proconsul');
  const repository = join(folder.path, 'repository');
  const prefix = join(folder.path, 'global');
  const project = createProject('my files 项目/project');
  const [fromCheckout = '', fromTarball = '', fromGit = ''] = documentedCommands(
    'reference/deployment.md',
    'npm',
  );
  /** Runs commands with the defaults of npm 12, which blocks install scripts and git dependencies. */
  const shell = async (cwd: string, commands: string) => {
    const variables = `PATH="${await npmTool('npm@12.2.3')}:$PATH" npm_config_prefix="${prefix}" REPOSITORY="${pathToFileURL(repository)}"`;
    return run(26, cwd, 'sh', '-ec', `export ${variables}\n${commands}`);
  };
  const compile = async (cwd: string, commandLine: string) =>
    expect(await compileWithTypeScript5(cwd, `--strict ${commandLine}`)).toBe('');
  /** Spares npm from resolving and extracting the global installation's dependencies again. */
  const reuseDependencies = (cwd: string) =>
    run(26, cwd, 'cp', '-al', join(prefix, 'lib/node_modules/proconsul/node_modules'), '.');

  beforeAll(async () => {
    expect(await shell(parent, 'npm --version')).toMatch(/^12\./);
    await run(26, parent, 'git', 'clone', '--quiet', ROOT, clone);
    await shell(clone, fromCheckout);
    await reuseDependencies(project);
    await shell(project, fromTarball);
    cpSync(join(clone, 'docs/examples'), project, { recursive: true });
  });

  test('a global install from a fresh clone provides both commands', async () => {
    expect(await run(26, prefix, 'bin/proconsul', 'version')).toContain('+proconsul.');
    expect(await run(26, prefix, 'bin/proconsul-gateway', '-h')).toContain('GATEWAY_NODES');
  });

  test.each([22, 24] as const)('the tarball of a fresh clone works on Node %i', async (version) => {
    expect(await smoke(version, project)).toContain(`with Node v${version}.`);
  });

  test('a git install works on Node 26', async () => {
    await run(26, parent, 'git', 'clone', '--quiet', '--depth=1', `${pathToFileURL(ROOT)}`, repository);
    await shell(
      repository,
      `npm pkg delete ${TEST_TOOLS.map((name) => `devDependencies.${name}`).join(' ')}
      git checkout -B trimmed
      git -c user.name=test -c user.email=test@example.com commit --all --message 'Omit the test tools'`,
    );
    const cwd = createProject('git');
    await reuseDependencies(cwd);
    await shell(cwd, fromGit);
    expect(await smoke(26, cwd)).toContain('with Node v26.');
  });

  test("Node 22's npm builds and packs identical files", async () => {
    const cwd = createProject('repacked');
    const name = await run(22, clone, 'npm', 'pack', '--silent', `--pack-destination=${cwd}`);
    await run(22, cwd, 'tar', '-xf', name);
    const installed = join(project, 'node_modules/proconsul');
    expect(await run(22, cwd, 'diff', '-rq', '--exclude=node_modules', 'package', installed)).toBe('');
  });

  test("the README's oldest Node installs working tools, and builds identical files in another directory", async () => {
    const cwd = join(folder.path, 'oldest');
    await run(20, parent, 'git', 'clone', '--quiet', clone, cwd);
    const [, named] = /Node\.js (\d+\.\d+)/.exec(readFileSync(join(cwd, 'README.md'), 'utf8')) ?? [];
    expect(await run(20, cwd, 'node', '--version')).toContain(`v${named}.`);
    await run(20, cwd, 'npm', 'install');
    expect(await run(20, cwd, 'diff', '-rq', 'dist', join(clone, 'dist'))).toBe('');
    expect(await run(20, cwd, 'npm', 'run', 'test:quick', '--', 'local-checks')).toContain('1 passed');
    await run(20, cwd, 'npm', 'run', 'pretest');
    // An older Node's installation lacks these packages.
    await run(20, cwd, 'sh', '-c', 'rm -r node_modules/@rolldown/binding-*');
    await expect(run(20, cwd, 'npm', 'test', '--silent')).rejects.toThrow(
      new RegExp(`--silent\\n.* with Node.js ${named} .*\\n$`),
    );
  });

  test('the notices include the parser that undici embeds', () => {
    const notices = readFileSync(
      join(project, 'node_modules/proconsul/dist/THIRD-PARTY-NOTICES.txt'),
      'utf8',
    );
    expect(notices).toMatch(/^llhttp \(MIT\)[^=]*Copyright Fedor Indutny/m);
  });

  test('the quick-start example type-checks and runs', async () => {
    await compile(project, '--noEmit --skipLibCheck --module nodenext quick-start.mts');
    expect(await run(24, project, 'node', 'quick-start.mts')).toMatch(/^api-\S+ \d+ no orders$/);
  });

  test('the client package installs alone', async () => {
    const cwd = createProject('client');
    await run(22, cwd, 'npm', 'install', packClient(clone, folder.path));
    expect(readdirSync(join(cwd, 'node_modules'))).toEqual(['.package-lock.json', 'proconsul-client']);
    const program =
      "import { createClient } from 'proconsul-client'; console.log(typeof createClient().lock);";
    for (const file of ['a.mts', 'a.cts']) writeFileSync(join(cwd, file), program);
    await compile(cwd, '--module node16 a.mts a.cts');
    for (const file of ['a.mjs', 'a.cjs']) expect(await run(22, cwd, 'node', file)).toBe('function');
  });

  test('the launcher finds the programs in a path with spaces and Chinese characters', async () => {
    const script = `const { AGENT_PROGRAM, GATEWAY_PROGRAM } = require('./launch/programs.ts');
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
      await compile(project, `--module ${module} program.ts`);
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
