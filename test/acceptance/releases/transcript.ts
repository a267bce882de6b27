/**
 * Runs `plan.json` of the working directory with one build, and writes the results to `transcript.json`. It must be the first
 * process of new network and PID namespaces: the examples use fixed ports and addresses, and leave processes behind.
 */

import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import type * as Cli from '../../../node/cli/testing/run-cli.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestJson, requestText } from '../../../shared/testing/request.ts';

export interface Plan {
  /** The checkout of the build. */
  readonly root: string;
  /** In the format of `commands.txt`. */
  readonly commands: readonly string[];
  readonly examples: readonly string[];
}

export interface Result extends Cli.CliRun {
  readonly input: string;
}

const GATEWAY = 'http://127.0.0.1:8500';
const AGENT = 'http://127.0.0.1:8510';
/** The alias ends a polling loop whose condition never holds. */
const SHELL_SETUP = `trap 'failure=$?' ERR
shopt -s expand_aliases
alias sleep='((SECONDS < 60)) || { failure=124; break; }; sleep'`;

if (process.pid !== 1) throw new Error('run this with: unshare --net --pid --kill-child');
execFileSync('ip', ['link', 'set', 'lo', 'up']);

const { root, commands, examples }: Plan = JSON.parse(readFileSync('plan.json', 'utf8'));
const token = readFileSync('trial/management.token', 'utf8').trim();
const program = `#!/bin/sh\nexec "${process.execPath}" "${join(root, 'packaging/proconsul.cjs')}" "$@"\n`;
writeFileSync('proconsul', program, { mode: 0o755 });
writeFileSync('npx', '#!/bin/sh\nexec "$@"\n', { mode: 0o755 });

const agent = start(
  'agent -config-file trial/server1/agent.json -data-dir data -http-port 8510 -dns-port 8610',
);
const agentExit = once(agent, 'exit');
// The CLI runs in this process, because there are hundreds of commands.
const { runCli }: typeof Cli = await import(join(root, 'node/cli/testing/run-cli.ts'));
await eventually(
  async () => (await requestJson<unknown[]>(`${AGENT}/v1/catalog/service/consul`, { token })).length > 0,
);
start('gateway -config-file trial/gateway/gateway.env -dns-listen 127.0.0.1:8600', {
  GATEWAY_DNS_TOKEN: token,
  GATEWAY_PROCESSES: '1',
  GATEWAY_STATE_DIR: resolve('gateway-state'),
});
await eventually(() => requestText(`${GATEWAY}/ready`));
await eventually(() => requestText(`${GATEWAY}/v1/operator/autopilot/health`, { token }));

const results: Result[] = [];
let lastId = '';
await eventually(
  async () => (await runCommand('doctor -format=json')).out.includes('AgeSeconds'),
  'the first backup',
);
for (const input of commands) {
  if (input === 'EXAMPLES') results.push(...runExamples());
  else results.push(await runCommand(input));
  if (input.startsWith('leave') && results.at(-1)?.code === 0) await agentExit;
}
writeFileSync('transcript.json', JSON.stringify(results));
process.exit(0);

function start(args: string, env: Record<string, string> = {}) {
  return spawn('./proconsul', args.split(' '), { env: { ...process.env, ...env }, stdio: ['ignore', 2, 2] });
}

async function runCommand(input: string): Promise<Result> {
  const line = input.replace(/^! /, '').replace('$ID', lastId).replace('$AGENT', `-http-addr=${AGENT}`);
  const args = (line.match(/(?:'[^']*'|\S)+/g) ?? []).map((word) => word.replaceAll("'", ''));
  const run = await runCli(args, {
    address: GATEWAY,
    env: { CONSUL_HTTP_TOKEN_FILE: 'trial/management.token' },
  });
  lastId = /^(?:Accessor)?ID: +(\S+)/.exec(run.out)?.[1] ?? lastId;
  return { input, ...run };
}

/** Runs them in one shell, and confirms their prompts. The status of each is that of its last failed command. */
function runExamples(): Result[] {
  const blocks = examples.map(
    (block, i) => `failure=0 SECONDS=0\n{\n${block}} <<<y >${i}.out 2>${i}.err\necho $failure >${i}.code`,
  );
  const env = { ...process.env, PATH: `${resolve()}:${process.env.PATH}`, CONSUL_HTTP_TOKEN: token };
  spawnSync('bash', ['-o', 'pipefail', '-c', [SHELL_SETUP, ...blocks].join('\n')], {
    env,
    stdio: 'inherit',
  });
  return examples.map((input, i) => {
    const read = (extension: string): string => readFileSync(`${i}.${extension}`, 'utf8');
    return { input, code: Number(read('code')), out: read('out'), err: read('err') };
  });
}
