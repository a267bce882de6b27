/** Commands and documented examples keep the standard output and exit status that they have with earlier releases. */

import { execFile } from 'node:child_process';
import { generateKeyPairSync, sign } from 'node:crypto';
import { mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { isDeepStrictEqual, promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { isBefore, LAST_RELEASES, releaseBuild } from '../../releases.ts';
import { TUNING_VARIABLES } from '../../tuning.ts';
import { codeBlocks, examplesOf } from './examples.ts';
import { masked } from './masks.ts';
import type { Result } from './transcript.ts';

const ROOT = join(import.meta.dirname, '../../..');
/** Where `.ci/run` installs `jq`. */
const CI_PROGRAMS = join(ROOT, '.cache/conda/programs/bin');
const COMMANDS = readFileSync(join(import.meta.dirname, 'commands.txt'), 'utf8').match(/^[^#\n].*/gm);
/** Each is listed in docs/reference/earlier-releases.md. */
const CHANGES = [
  { since: '0.6.0', command: /doctor/, lines: /^Warning: no-(backup|undo|ttl-resumption): .*\n.*\n/gm },
  {
    since: '0.6.0',
    command: /doctor -format/,
    lines: /\s*\{\s*"Name": "no-(backup|undo|ttl-resumption)",\n.*\n.*\n *\},?\s*/g,
  },
];

const run = promisify(execFile);
const folder = temporaryFolder();
const roots = LAST_RELEASES.map((version) => releaseBuild(version).root);
const configurations = Object.fromEntries(
  ['hcl', 'json'].flatMap((format) =>
    [...new Set(roots.flatMap((root) => codeBlocks(root, format)))].map((text, i) => [
      `manual/${i}.${format}`,
      text,
    ]),
  ),
);
const files = {
  ...configurations,
  ...loginFiles(),
  'base.hcl': 'data_dir = "data"\nbind_addr = "127.0.0.1"',
  'config/db/pool.json': '{"size": 4}\n',
  'defaults.hcl': 'Kind = "service-defaults"\nName = "api"\nProtocol = "http"',
  'doctor.token': '00000000-0000-4000-8000-000000000001',
  'registry.yaml':
    'services: [{name: queue, address: 127.0.0.4, port: 1, tags: [a], meta: {b: c}}]\nkeys: {job/a: "1", job/b: "2\\n3"}',
  'service.json': '{"service": {"name": "cache", "address": "127.0.0.5", "port": 6379}}',
  'web.json': '{"Name": "uploaded", "Address": "127.0.0.6"}',
};
afterAll(folder.remove);

function loginFiles(): Record<string, string> {
  const { publicKey, privateKey: key } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const claims = [{ alg: 'ES256' }, { sub: 'job', iat: 1, nbf: 1, exp: 2 ** 32 }]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const signature = sign('sha256', Buffer.from(claims), { key, dsaEncoding: 'ieee-p1363' });
  const JWTValidationPubKeys = [publicKey.export({ type: 'spki', format: 'pem' })];
  return {
    'job.jwt': `${claims}.${signature.toString('base64url')}`,
    'method.json': JSON.stringify({ JWTValidationPubKeys, JWTSupportedAlgs: ['ES256'] }),
  };
}

async function transcriptOf(root: string): Promise<Result[]> {
  const cwd = mkdtempSync(join(folder.path, 'run-'));
  const validations = Object.keys(configurations).map((path) => `validate base.hcl ${path}`);
  const plan = { root, commands: [...COMMANDS, ...validations], examples: examplesOf(roots) };
  for (const [path, text] of Object.entries({ ...files, 'plan.json': JSON.stringify(plan) })) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true });
    writeFileSync(join(cwd, path), text);
  }
  symlinkSync('../trial', join(cwd, 'trial'));
  await run(
    'unshare',
    ['--net', '--pid', '--kill-child', process.execPath, join(import.meta.dirname, 'transcript.ts')],
    {
      cwd,
      env: { PATH: `${process.env.PATH}:${CI_PROGRAMS}`, ...TUNING_VARIABLES },
      timeout: 800_000,
      killSignal: 'SIGKILL',
    },
  );
  const text = readFileSync(join(cwd, 'transcript.json'), 'utf8').replaceAll(cwd, '.');
  return JSON.parse(text);
}

function commandsOf(root: string): string[] {
  return readFileSync(join(root, 'test/surface/surface.txt'), 'utf8').match(/(?<=^command )[^:\n]+/gm);
}

function calls(line: string, command: string): boolean {
  return `${line.replace(/^! /, '')} `.startsWith(`${command} `);
}

/** Also lists unexpected successes and failures of the release, which would make a comparison meaningless. */
function differences(version: string, released: Result[], current: Result[]) {
  const { root } = releaseBuild(version);
  const [names, examples] = [[...commandsOf(root), 'unknown'], examplesOf([root])];
  const changes = CHANGES.filter(({ since }) => isBefore(version, since));
  const comparable = ({ input, code, out }: Result) => ({
    code,
    fails: code !== 0,
    out: changes.reduce(
      (text, { command, lines }) => (command.test(input) ? text.replace(lines, '') : text),
      masked(input, out),
    ),
  });
  const compared = released.flatMap((result, i) => {
    const { input, code } = result;
    // Most code blocks are not agent configurations.
    if (input.includes(' manual/') && code !== 0) return [];
    if (!examples.includes(input) && !names.some((name) => calls(input, name))) return [];
    const expected = { ...comparable(result), fails: input.startsWith('!') };
    return { input, expected, actual: comparable(current[i]), err: result.err + current[i].err };
  });
  expect(examples.length).toBeGreaterThan(60);
  expect(compared.length).toBeGreaterThan(COMMANDS.length + examples.length);
  return compared.filter(({ expected, actual }) => !isDeepStrictEqual(expected, actual));
}

describe.runIf(canUseNamespaces())('with the configuration of the oldest of these releases', () => {
  let current: Result[];
  beforeAll(async () => {
    const init = ['init', '-out=trial', `-data-dir=${folder.path}/data`, '-address=127.0.0.1'];
    await run(process.execPath, [releaseBuild(LAST_RELEASES[0]).agent, ...init], { cwd: folder.path });
    current = await transcriptOf(ROOT);
  });

  test.each(LAST_RELEASES)('the commands and examples of %s give the same results', async (version) => {
    const { root } = releaseBuild(version);
    const found = differences(version, await transcriptOf(root), current);
    for (const { input, expected, actual, err } of found)
      expect.soft(actual, `${input}\n${err}`).toEqual(expected);
  });
});

test.each(LAST_RELEASES)('commands.txt has every command of %s', (version) => {
  const names = commandsOf(releaseBuild(version).root);
  expect(names.length).toBeGreaterThan(100);
  expect(names.filter((name) => !COMMANDS.some((line) => calls(line, name)))).toEqual([]);
});
