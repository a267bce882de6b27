/** `npx wrangler dev` as in docs/gateway/workers.md, with the wrangler that npm selects for each Node.js version. */

import { execFile } from 'node:child_process';
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { AGENT_PROGRAM } from '../../../launch/programs.ts';
import { cached } from '../../cache.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { documentedExamples, documentedPage } from '../../e2e/documented-commands.ts';
import { environmentOf, hasAllNodes } from '../../node-versions.ts';

const ROOT = join(import.meta.dirname, '../../..');
const PAGE = 'gateway/workers.md';
const [start, check] = documentedExamples(PAGE);
/** No process outlives the shell, and none can reach another machine. */
const UNSHARE = ['--net', '--pid', '--fork', '--kill-child', '--mount-proc'];
const NETWORK = `
ip link set lo up
ip link add eth0 type veth peer name switch
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set switch up`;
const untilResponds = (path) => `
wrangler=$!
until curl -sf -o /dev/null --max-time 5 127.0.0.1:8787/${path}; do kill -0 $wrangler; sleep 0.5; done`;

const run = promisify(execFile);
/** The page's last code block in that language. */
const blockOf = (language) =>
  [...documentedPage(PAGE).matchAll(new RegExp(`\`\`\`${language}\n(.*?)\`\`\``, 'gs'))].at(-1)[1];

function newProject() {
  const { path, remove } = temporaryFolder();
  onTestFinished(remove);
  return path;
}

/** Runs a shell script that can start wrangler. @returns its standard output */
async function runScript(version, cwd, signal, script, ...args) {
  const env = environmentOf(version);
  // npx prefers a global installation, which spares the download inside the network namespace.
  const prefix = await cached('wrangler', version, (draft) =>
    run('npm', ['install', '--global', `--prefix=${draft}`, 'wrangler'], { env }),
  );
  const { stdout } = await run('unshare', [...UNSHARE, 'sh', '-ec', NETWORK + script, 'sh', ...args], {
    cwd,
    signal,
    killSignal: 'SIGKILL',
    env: {
      PATH: env.PATH,
      HOME: cwd,
      npm_config_prefix: prefix,
      npm_config_offline: 'true',
      WRANGLER_SEND_METRICS: 'false',
      CLOUDFLARE_CF_FETCH_ENABLED: 'false',
    },
  });
  return stdout;
}

test.runIf(hasAllNodes()).for([20, 22, 24, 26])(
  'the Worker serves an agent on Node %i',
  async (version, { signal }) => {
    const cwd = newProject();
    for (const path of ['wrangler.toml', 'dist/gateway/worker.js']) cpSync(join(ROOT, path), join(cwd, path));
    writeFileSync(join(cwd, 'worker.hcl'), blockOf('hcl'));
    const agent = [process.execPath, AGENT_PROGRAM, 'agent', '-dev', '-config-file=worker.hcl'];
    const script = `
"$@" >&2 &
${start.commands.trim()} >&2 & ${untilResponds('ready')}
${check.commands.trim()}
curl -sf -X PUT -d '{"Name": "web", "Address": "10.0.1.5"}' 127.0.0.1:8787/v1/agent/service/register
curl -sf 10.0.0.1:8500/v1/catalog/service/web | jq -r '.[].ServiceAddress'`;
    expect(await runScript(version, cwd, signal, script, ...agent)).toBe(`${check.output}10.0.1.5\n`);
  },
);

test.runIf(hasAllNodes())('your own Worker starts with the changed wrangler.toml', async ({ signal }) => {
  const cwd = newProject();
  mkdirSync(join(cwd, 'node_modules'));
  symlinkSync(ROOT, join(cwd, 'node_modules/proconsul'));
  writeFileSync(join(cwd, 'index.ts'), blockOf('ts'));
  let config = readFileSync(join(ROOT, 'wrangler.toml'), 'utf8');
  for (const [line, name] of blockOf('toml').matchAll(/^(\w+) = .*/gm))
    config = config.replace(new RegExp(`^${name} = .*`, 'm'), line);
  writeFileSync(join(cwd, 'wrangler.toml'), config);
  const script = `
npx wrangler dev >&2 & ${untilResponds('health')}
curl -s -o /dev/null -w '%{http_code}' 127.0.0.1:8787/ui/`;
  expect(await runScript(26, cwd, signal, script)).toBe('200');
});
