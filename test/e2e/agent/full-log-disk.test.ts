/** Agents, gateways and commands whose output is on a full disk. */

import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { openSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { AGENT_PROGRAM, freePorts, GATEWAY_PROGRAM } from '../../../launch/programs.ts';
import { CONDITIONS_PATH } from '../../../shared/model/member-report.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../agent-process.ts';
import { canUseNamespaces } from '../tools.ts';

// Mounting takes the same privilege as creating namespaces.
test.runIf(canUseNamespaces())(
  'processes keep serving, count the lost lines and resume logging',
  async ({ onTestFinished }) => {
    const disk = temporaryFolder().path;
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', disk]);
    onTestFinished(() => {
      execFileSync('umount', ['--lazy', disk]);
      rmSync(disk, { recursive: true });
    });
    writeFileSync(join(disk, 'ballast'), Buffer.alloc(2 ** 20));
    const start = (name, args, env = {}) => {
      const log = openSync(join(disk, name), 'a');
      const child = spawn(process.execPath, args, {
        stdio: ['ignore', log, log],
        env: { ...process.env, ...env },
      });
      onTestFinished(() => void child.kill('SIGKILL'));
      return child;
    };
    const portsOf = await freePorts(2);
    const [agent, gateway] = [0, 1].map((index) => `127.0.0.1:${portsOf(index).http}`);
    const { http, server, serfLan } = portsOf(0);
    const ports = `ports { http = ${http}, dns = -1, server = ${server}, serf_lan = ${serfLan}, serf_wan = -1 }`;
    start('agent', [
      AGENT_PROGRAM,
      'agent',
      '-dev',
      `-hcl=${ports} telemetry { prometheus_retention_time = "1h" }`,
    ]);
    const gatewayProcess = start('gateway', [GATEWAY_PROGRAM], {
      GATEWAY_LISTEN: gateway,
      GATEWAY_NODES: `http://${agent}`,
      GATEWAY_PROCESSES: '1',
      GATEWAY_ACCESS_LOG: 'json',
      GATEWAY_ACCESS_LOG_FILE: join(disk, 'access'),
    });
    const put = (key) => requestText(`http://${gateway}/v1/kv/${key}`, { body: '1' });
    await eventually(() => put('during'));
    expect(await requestText(`http://${agent}/v1/agent/metrics?format=prometheus`)).toMatch(
      /^consul_log_dropped [1-9]/m,
    );
    expect(await requestText(`http://${gateway}/metrics`)).toMatch(
      /log_lines_total\{event="dropped"\} [1-9]/,
    );
    const exported = spawnSync(process.execPath, [AGENT_PROGRAM, 'kv', 'export', `-http-addr=${agent}`], {
      stdio: ['ignore', openSync(join(disk, 'export'), 'a'), 'pipe'],
      encoding: 'utf8',
    });
    expect(exported).toMatchObject({
      status: 1,
      stderr: expect.stringMatching(/^Error writing to standard output: ENOSPC/),
    });
    const warnings = `http://${agent}${CONDITIONS_PATH}`;
    await eventually(async () => (await requestText(warnings)).includes('log-lines-lost'));
    const doctor = () =>
      spawnSync(process.execPath, [AGENT_PROGRAM, 'doctor', `-http-addr=${agent}`], { encoding: 'utf8' })
        .stdout;
    await expect.poll(doctor, { interval: 2000 }).toMatch(/^log-lines-lost: .*\nlog-lines-lost: gateway /m);

    rmSync(join(disk, 'ballast'));
    const has = (name, text) => readFileSync(join(disk, name), 'utf8').includes(text);
    await eventually(async () => {
      gatewayProcess.kill('SIGUSR1');
      await put('after');
      return has('agent', 'kv/after') && has('access', 'kv/after') && has('gateway', 'signal ignored');
    });
  },
);
