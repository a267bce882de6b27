/** Runs the commands of docs/operate/operations.md, with one network namespace per machine. */

import { execFile } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseEnv } from 'node:util';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { Network, serverAddress } from '../../chaos/network.ts';
import { doctorRule } from '../../doctor-rule/processes.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import {
  documentedCommands,
  documentedExamples,
  patternOf,
  withoutSpace,
} from '../../e2e/documented-commands.ts';
import { canUseNamespaces, findPrometheus } from '../../e2e/tools.ts';

const ROOT = join(import.meta.dirname, '../../..');
const SERVERS = ['server1', 'server2', 'server3'];
const prometheus = findPrometheus();

// The second block needs systemd and is covered by packages.test.ts.
const [{ commands: init }, , verify] = documentedExamples('operate/operations.md', 'Day one');
const [monitoring = ''] = documentedCommands('operate/operations.md', 'Connecting Prometheus');

describe.runIf(canUseNamespaces() && prometheus !== undefined)('the runbook', () => {
  const folder = temporaryFolder();
  const out = join(folder.path, 'etc');
  const processes: LocalProcess[] = [];
  let network: Network;
  let auditReader: LocalProcess;

  /** Substitutes the test's addresses and directories. */
  const localize = (text: string) =>
    text
      .replaceAll(/\b10\.0\.0\.(\d)/g, (_, n: string) => serverAddress(Number(n) - 1))
      .replaceAll('/etc/proconsul', out)
      .replaceAll('/var/backups', folder.path);
  const env = () => ({ ...process.env, PATH: `${folder.path}/bin:${process.env.PATH}` });

  /** Runs commands on the operator's machine. */
  function shell(commands: string): Promise<{ readonly code: number; readonly output: string }> {
    const { promise, resolve } = Promise.withResolvers<{ code: number; output: string }>();
    const args = ['netns', 'exec', network.hub, 'sh', '-ec', localize(commands)];
    execFile('ip', args, { cwd: folder.path, env: env() }, (error, stdout, stderr) =>
      resolve({ code: error === null ? 0 : Number(error.code), output: stdout + stderr }),
    );
    return promise;
  }
  const done = async (commands: string) => {
    const { code, output } = await shell(commands);
    expect(code, output).toBe(0);
    return output;
  };
  function start(name: string, namespace: string, args: string[], variables: NodeJS.Dict<string> = {}) {
    const wrapper = ['ip', 'netns', 'exec', namespace];
    const started = startProcess({ name, args, env: variables as Record<string, string>, wrapper });
    processes.push(started);
    return started;
  }
  /** Returns `doctor` findings, excluding those about the test host. */
  async function findings(token = 'management'): Promise<string[]> {
    const { output } = await shell(
      `. /etc/proconsul/env; proconsul doctor -format=json -token-file=/etc/proconsul/${token}.token`,
    );
    expect(output, output).toMatch(/^\{/);
    const { Findings, Unseen } = JSON.parse(output) as { Findings: { Name: string }[]; Unseen: string[] };
    // The monitoring token cannot read services.
    expect(
      Unseen.filter(
        (what) => token === 'management' || !/^(DNS answer sizes of|lookups of services)/.test(what),
      ),
    ).toEqual([]);
    return Findings.map(({ Name }) => Name).filter((name) => !/^disk-|^slow-disk|^late-gossip/.test(name));
  }
  const request = async <T>(path: string, ...args: string[]): Promise<T | undefined> => {
    const { promise, resolve } = Promise.withResolvers<string>();
    const url = `http://127.0.0.1:9090/api/v1/${path}`;
    execFile('ip', ['netns', 'exec', network.hub, 'curl', '-sG', ...args, url], (_, text) => resolve(text));
    const text = await promise;
    return text === '' ? undefined : (JSON.parse(text) as { data?: T }).data;
  };
  const instancesOf = async (expression: string) => {
    type Vector = { result: { metric: { instance: string } }[] };
    const vector = await request<Vector>('query', '--data-urlencode', `query=${expression}`);
    return vector?.result.map(({ metric }) => metric.instance) ?? [];
  };
  const runDoctor = async () => (await shell('. /etc/proconsul/env; proconsul doctor')).output;
  /** Like `eventually`. Meanwhile, Prometheus's failed scrapes count for the doctor rule. */
  const whileScraping = (probe: () => Promise<boolean>, description: string) =>
    eventually(async () => {
      const end = doctorRule.begin('scrapes', runDoctor);
      end((await instancesOf('up == 0')).length === 0);
      return probe();
    }, description);

  beforeAll(async () => {
    network = Network.create(SERVERS.length);
    mkdirSync(join(folder.path, 'bin'));
    const program = (name: string, command: string) =>
      writeFileSync(join(folder.path, 'bin', name), `#!/bin/sh\nexec ${command} "$@"\n`, { mode: 0o755 });
    program('proconsul', `${process.execPath} ${AGENT_PROGRAM}`);
    // Debian's build defaults to a system-wide data directory.
    program('prometheus', `${prometheus} --storage.tsdb.path=${join(folder.path, 'metrics')}`);
    await done(init);
    // Writes to the audit log fail once its reader is gone.
    const audit = join(folder.path, 'audit.json');
    await done(`mkfifo ${audit}`);
    auditReader = startProcess({ name: 'audit', program: 'wc', args: ['-l', audit] });
    processes.push(auditReader);
    for (const [i, name] of SERVERS.entries())
      start(name, network.namespaceOf(i), [
        AGENT_PROGRAM,
        'agent',
        `-config-dir=${join(out, name)}`,
        `-data-dir=${join(folder.path, name)}`,
        // These features register failure counters.
        '-hcl=snapshot_agent { local_storage { path = "/dev/null/backups" } }',
        `-hcl=audit { enabled = true, sink "pipe" { path = "${audit}" } }`,
      ]);
    start(
      'gateway',
      network.hub,
      [GATEWAY_PROGRAM, `-state-dir=${join(folder.path, 'gateway')}`],
      parseEnv(readFileSync(join(out, 'gateway/gateway.env'), 'utf8')),
    );
  });
  afterAll(async () => {
    await Promise.all(processes.map((each) => each.stop('SIGKILL')));
    network?.[Symbol.dispose]();
    folder.remove();
  });

  test('initial setup yields three servers and no doctor findings', async () => {
    const looked = await eventually(async () => {
      const { output } = await shell(verify.commands);
      return (output.match(/ (?:leader|follower) +true /g)?.length === 3 && output) || undefined;
    }, 'three voters');
    // The servers are listed in any order.
    const [header, ...rest] = looked.split('\n');
    const sorted = [header, ...rest.splice(0, SERVERS.length).sort(), ...rest].join('');
    expect(withoutSpace(sorted)).toMatch(patternOf(localize(verify.output)));
    await eventually(async () => (await findings()).length === 0, 'nothing to do');
  });

  test("Prometheus sees a server's first election and its first lost audit line", async () => {
    mkdirSync(join(folder.path, 'monitoring'));
    for (const file of ['monitoring/alerts.yml', 'monitoring/service-alerts.yml'])
      copyFileSync(join(ROOT, file), join(folder.path, file));
    const config = readFileSync(join(ROOT, 'monitoring/prometheus.yml'), 'utf8');
    writeFileSync(join(folder.path, 'monitoring/prometheus.yml'), localize(config).replace('15s', '1s'));
    processes.push(
      startProcess({
        name: 'prometheus',
        program: 'ip',
        args: ['netns', 'exec', network.hub, 'sh', '-ec', `cd ${folder.path}\n${localize(monitoring)}`],
        env: { PATH: env().PATH },
      }),
    );
    // The shell creates the file before the token is written.
    const token = join(out, 'monitoring.token');
    await eventually(() => existsSync(token) && statSync(token).size > 0, 'the token');
    expect(statSync(token).mode & 0o777).toBe(0o600);
    for (const counter of ['audit_dropped', 'snapshot_agent_save_count', 'floating_moves{reason="drain"}'])
      await eventually(
        async () => (await instancesOf(`consul_${counter} == 0`)).length === 3,
        `${counter} at 0`,
      );

    const [follower = ''] = await instancesOf('consul_raft_state_leader == 0');
    const peers = await done('. /etc/proconsul/env; proconsul operator raft list-peers');
    const id = new RegExp(`(\\S+) +${follower.split(':')[0]}:`).exec(peers)?.[1];
    await done(`. /etc/proconsul/env; proconsul operator raft transfer-leader -id=${id}`);
    const elected = 'rate(consul_raft_state_leader[1m]) > 0 and consul_server_isLeader == 1';
    await whileScraping(async () => (await instancesOf(elected)).includes(follower), 'the election');

    const { groups } = parse(readFileSync(join(ROOT, 'monitoring/alerts.yml'), 'utf8'));
    const { expr } = groups[0].rules.find(({ alert }) => alert === 'ProconsulAuditLosesLines');
    expect(await instancesOf(expr)).toEqual([]);
    await auditReader.stop('SIGKILL');
    // Each scrape is audited. The alert's window must begin at 0, or it missed the first line.
    const fromFirstLine = `(${expr}) and min_over_time(consul_audit_dropped[10m]) == 0`;
    await whileScraping(async () => (await instancesOf(fromFirstLine)).length === 3, 'the lost lines');
  });

  test('Prometheus scrapes every metric used by the alerts and the dashboard', async () => {
    const rules = readFileSync(join(ROOT, 'monitoring/alerts.yml'), 'utf8');
    const dashboard = readFileSync(join(ROOT, 'monitoring/dashboard.json'), 'utf8');
    const named = new Set((rules + dashboard).match(/\b(?:consul|proconsul_gateway)_\w+/g));
    expect(named.size).toBeGreaterThan(25);
    named.add('proconsul_service_instances');
    // These exist only with a second datacenter.
    for (const name of named)
      if (/^consul_(wan_alive_servers|leader_replication_acl_)/.test(name)) named.delete(name);

    // Some metrics appear only after an agent failure or a rejected RPC.
    await processes[2]?.stop('SIGKILL');
    await whileScraping(async () => {
      for (const i of [0, 1])
        await shell(`curl -sk -X PUT -d no https://${serverAddress(i)}:8501/v1/kv/forbidden`);
      const known = [
        ...((await request<string[]>('label/__name__/values')) ?? []),
        // Metric families without samples.
        ...Object.keys((await request<object>('metadata')) ?? {}),
      ];
      const missing = [...named].filter((name) => !known.includes(name));
      if (missing.length > 0) throw new Error(`not there: ${missing.join(', ')}`);
      return true;
    }, 'every metric');

    const expressions = [...dashboard.matchAll(/"expr": ("(?:[^"\\]|\\.)*")/g)].map(([, text = '']) =>
      (JSON.parse(text) as string).replaceAll('$__rate_interval', '1m').replaceAll('$instance', '.*'),
    );
    expect(expressions.length).toBeGreaterThan(20);
    for (const expression of expressions)
      expect(await request('query', '--data-urlencode', `query=${expression}`), expression).toMatchObject({
        resultType: 'vector',
      });
  });

  test('doctor reports the lost failure tolerance after a server fails', async () => {
    await eventually(
      async () => (await findings('monitoring')).includes('no-spare-server'),
      'the loss to be found',
    );
  });
});
