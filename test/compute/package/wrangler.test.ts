/** `npx wrangler dev` as in docs/gateway/workers.md, with the wrangler that npm selects for each Node.js version. */

import { execFile } from 'node:child_process';
import { cpSync, writeFileSync } from 'node:fs';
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
const SCRIPT = `
ip link set lo up
ip link add eth0 type veth peer name switch
ip address add 10.0.0.1/24 dev eth0
ip link set eth0 up
ip link set switch up
"$@" >&2 &
${start.commands.trim()} >&2 &
wrangler=$!
until curl -sf -o /dev/null --max-time 5 127.0.0.1:8787/ready; do kill -0 $wrangler; sleep 0.5; done
${check.commands.trim()}
curl -sf -X PUT -d '{"Name": "web", "Address": "10.0.1.5"}' 127.0.0.1:8787/v1/agent/service/register
curl -sf 10.0.0.1:8500/v1/catalog/service/web | jq -r '.[].ServiceAddress'`;

const run = promisify(execFile);

test.runIf(hasAllNodes()).for([20, 22, 24, 26])(
  'the Worker serves an agent on Node %i',
  async (version, { signal }) => {
    const env = environmentOf(version);
    // npx prefers a global installation, which spares the download inside the network namespace.
    const prefix = await cached('wrangler', version, (draft) =>
      run('npm', ['install', '--global', `--prefix=${draft}`, 'wrangler'], { env }),
    );
    const { path: cwd, remove } = temporaryFolder();
    onTestFinished(remove);
    for (const path of ['wrangler.toml', 'dist/gateway/worker.js']) cpSync(join(ROOT, path), join(cwd, path));
    writeFileSync(join(cwd, 'worker.hcl'), /```hcl\n(.*?)```/s.exec(documentedPage(PAGE))[1]);
    const agent = [process.execPath, AGENT_PROGRAM, 'agent', '-dev', '-config-file=worker.hcl'];
    const { stdout } = await run('unshare', [...UNSHARE, 'sh', '-ec', SCRIPT, 'sh', ...agent], {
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
    expect(stdout).toBe(`${check.output}10.0.1.5\n`);
  },
);
