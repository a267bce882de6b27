/** A secured cluster and a third-party program, set up as a section of docs/guides/integrations.md describes. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { LocalCluster, type Topology } from '../../../launch/local-cluster.ts';
import { CURRENT, type Member } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { applyRuleToProgram, asClient } from '../../doctor-rule/processes.ts';

const ROOT = join(import.meta.dirname, '../../..');
export const CACHE = join(ROOT, '.cache');
const PROGRAM_DIRS = ['conda/programs/bin', 'conda/nginx/bin', 'programs'];

/** A prefix that runs a command as a user other than root. */
export const UNPRIVILEGED = 'unshare --map-user=65534 --map-group=65534 env';

export interface Scenario {
  readonly cluster: LocalCluster;
  readonly servers: readonly Member[];
  readonly gateway: Member;
  /** The section's shell blocks. Its other blocks are in the working directory, named by their first line. */
  readonly commands: readonly string[];
  /** Runs with the management token. @returns standard output */
  sh(script: string | undefined): Promise<string>;
  /** Runs a command in the background, without the management token. */
  start(command: string | undefined): LocalProcess;
  /** Calls the API through the gateway: GET, or PUT with a body. */
  api<T>(path: string, body?: unknown): Promise<T>;
  /** Like `eventually`, but fails as soon as a started program exits by itself. */
  until: typeof eventually;
  /** Like `until`, for a running program's view of the registry. Each miss counts for the doctor rule. */
  untilCurrent(probe: () => boolean | Promise<boolean>): Promise<unknown>;
  /** Kills the Raft leader. Resolves once `during` has run and the other servers have marked the leader as failed. */
  killLeader(during?: () => Promise<unknown>): Promise<void>;
}

/** Runs `steps` and exits. On failure, prints the end of every log. */
export async function runScenario(
  sections: string | readonly string[],
  serverCount: number,
  steps: (scenario: Scenario) => Promise<void>,
  { settings = {}, gatewayEnv = {} }: Pick<Topology, 'settings' | 'gatewayEnv'> = {},
): Promise<never> {
  assert.deepEqual(Object.keys(networkInterfaces()), ['lo'], 'run this through its test');
  applyRuleToProgram();
  const cluster = new LocalCluster();
  process.chdir(cluster.folder);
  const PATH = [...PROGRAM_DIRS.map((dir) => join(CACHE, dir)), process.env.PATH].join(':');
  Object.assign(process.env, {
    PATH,
    HOME: cluster.folder,
    CHECKPOINT_DISABLE: '1',
    AWS_EC2_METADATA_DISABLED: 'true',
    DBUS_SESSION_BUS_ADDRESS: 'disabled:',
  });
  await cluster.init(CURRENT, serverCount);
  const servers: Member[] = [];
  for (let n = 1; n <= serverCount; n++) servers.push(await cluster.agent(`server${n}`, settings));
  const [agent, gateway] = [
    await cluster.agent('client', settings),
    await cluster.gateway('gateway', gatewayEnv),
  ];
  const machines = [...servers, agent, gateway];
  const programs: LocalProcess[] = [];
  let exitedProgram: string | undefined;
  const scenario: Scenario = {
    cluster,
    servers,
    gateway,
    commands: [sections].flat().flatMap((title) => extractSection(title, agent, gateway)),
    async sh(script = 'false') {
      const env = { ...process.env, CONSUL_HTTP_ADDR: gateway.url, CONSUL_HTTP_TOKEN: cluster.token };
      const prelude = `proconsul() { "${process.execPath}" "${CURRENT.agent}" "$@"; }`;
      return (
        await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', `${prelude}\n${script}`], {
          env,
          maxBuffer: 2 ** 25,
        })
      ).stdout;
    },
    start(name = 'false') {
      const program = startProcess({ name, program: 'bash', args: ['-c', `exec env ${name}`] });
      void program.exited.then(({ code }) => {
        if (code) exitedProgram = name;
      });
      programs.push(program);
      return program;
    },
    api: async <T>(path: string, body?: unknown) => (await cluster.call(gateway, path, body)) as T,
    until: (probe, description = String(probe)) =>
      eventually(() => {
        if (exitedProgram !== undefined) throw new AbortPolling(`exited: ${exitedProgram}`);
        return probe();
      }, description),
    untilCurrent: (probe) => scenario.until(asClient('the program', gateway.url, probe), String(probe)),
    killLeader: (during) => killLeader(scenario, during),
  };
  try {
    for (const machine of machines) await machine.run(CURRENT);
    // A leaf shows that the ACLs, the protocol level and the CA are initialized.
    for (const machine of machines)
      await eventually(() => cluster.call(machine, 'agent/connect/ca/leaf/probe'));
    await steps(scenario);
    console.log('passed');
  } catch (error) {
    cluster.printLogs();
    for (const each of programs) console.error(`== ${each.name}\n${each.output().slice(-3000)}`);
    console.error(error);
    // CI's summary keeps only the last lines.
    const cause = error instanceof Error && error.cause !== undefined ? error.cause : error;
    console.error(cause instanceof assert.AssertionError ? `${JSON.stringify(cause.actual)}` : String(cause));
    console.error(error instanceof Error ? error.stack?.match(/^ +at .*\/programs\/.*$/gm)?.join('\n') : '');
    process.exitCode = 1;
  }
  await Promise.all(programs.map((program) => program.stop('SIGKILL')));
  await cluster.stop();
  process.exit();
}

async function killLeader({ api, servers, until }: Scenario, during?: () => Promise<unknown>): Promise<void> {
  await until(
    async () => (await api<{ FailureTolerance: number }>('operator/autopilot/health')).FailureTolerance === 1,
  );
  const { Servers } = await api<{ Servers: { Leader: boolean; Node: string }[] }>(
    'operator/raft/configuration',
  );
  const leader = servers.find(({ name }) => Servers.some(({ Leader, Node }) => Leader && Node === name));
  assert.ok(leader);
  await leader.process.stop('SIGKILL');
  await during?.();
  await until(
    async () =>
      !(await api<{ Node: string }[]>('health/state/passing')).some(({ Node }) => Node === leader.name),
  );
}

/** Writes the section's files. @returns its shell blocks */
function extractSection(title: string, agent: Member, gateway: Member): string[] {
  const page = readFileSync(join(ROOT, 'docs/guides/integrations.md'), 'utf8')
    .replaceAll('127.0.0.1:8500', new URL(agent.url).host)
    .replaceAll('gateway.example:8500', new URL(gateway.url).host)
    .replaceAll(/\w+\.example\b/g, '127.0.0.1');
  const section = page.split(/^## /m).find((each) => each.startsWith(`${title}\n`));
  assert.ok(section, `no section ${title}`);
  const commands: string[] = [];
  for (const [, language, text = ''] of section.matchAll(/^```(\w+)\n(.*?)^```/gms)) {
    if (language === 'sh') commands.push(text);
    else writeFileSync(text.slice('# '.length, text.indexOf('\n')), text);
  }
  return commands;
}
