/** The image's health check and the log line that container tools wait for, without Docker. */

import { spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startProcess } from '../../../launch/process.ts';
import { AGENT_PROGRAM, freePorts, portFlags } from '../../../launch/programs.ts';
import { createCaCertificate, createLeaf } from '../../../node/tls/certificate.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../agent-process.ts';
import { hasTool } from '../tools.ts';

const HEALTHY = join(import.meta.dirname, '../../../docker/healthy');
const folder = temporaryFolder();
afterAll(() => folder.remove());

const newContainer = () => mkdtempSync(join(folder.path, 'shm-'));

/** `PORT` in a flag stands for the free HTTP port. */
async function startAgent(container: string, ...flags: string[]) {
  const ports = (await freePorts(1))(0);
  const agent = startProcess({
    name: 'agent',
    program: process.execPath,
    args: [
      AGENT_PROGRAM,
      'agent',
      ...portFlags(ports),
      ...flags.map((flag) => flag.replace(/\bPORT\b/, `${ports.http}`)),
    ],
    env: { PROCONSUL_HEALTH_DIR: container },
  });
  onTestFinished(async () => void (await agent.stop('SIGKILL')));
  await eventually(() => agent.output().includes('Consul agent running!'));
  return { agent, ports };
}

const startWithoutLeader = (container: string) =>
  startAgent(
    container,
    '-server',
    '-bootstrap-expect=3',
    `-data-dir=${mkdtempSync(join(folder.path, 'data-'))}`,
  );

const healthy = (container: string, env: NodeJS.ProcessEnv = {}) =>
  spawnSync(HEALTHY, {
    env: { PATH: process.env.PATH, PROCONSUL_HEALTH_DIR: container, ...env },
    encoding: 'utf8',
  });

describe.runIf(process.platform === 'linux' && hasTool('curl'))('healthy', () => {
  const files = ['ca', 'cert', 'key'].map((name) => `${name}_file = "${folder.path}/${name}.pem"`).join(' ');

  beforeAll(async () => {
    const validity = { days: 1, nowMs: Date.now() };
    const ca = createCaCertificate({ ...validity, permittedDomains: [] });
    const names = { commonName: 'agent', dnsNames: ['agent.example'], ipAddresses: [] };
    const { cert, key } = await createLeaf(ca, { ...validity, ...names, isForTls: true });
    for (const [name, text] of Object.entries({ ca: ca.cert, cert, key }))
      writeFileSync(join(folder.path, `${name}.pem`), text);
  });

  test.each([
    ['another address and port', 'client_addr = "127.0.0.7"'],
    ['IPv6', 'addresses { http = "::1" }'],
    ['a Unix socket', `addresses { http = "unix://${folder.path}/http.sock" }`],
    [
      'mutual TLS alone',
      `ports { http = -1 https = PORT } tls { https { ${files} verify_incoming = true } }`,
    ],
  ])('finds an agent with %s, and ignores proxies', async (_, settings) => {
    const container = newContainer();
    const { agent, ports } = await startAgent(container, '-dev', `-hcl=${settings}`);
    await eventually(
      () => healthy(container, { ALL_PROXY: `http://127.0.0.1:${ports.server}` }).status === 0,
    );
    await agent.stop('SIGKILL');
    expect(healthy(container).status).toBe(1);
  });

  test("needs a leader at the container's first running agent, or at CONSUL_HTTP_ADDR", async () => {
    const container = newContainer();
    const first = await startWithoutLeader(container);
    const { ports } = await startAgent(container, '-dev');
    await eventually(
      () => healthy(container, { CONSUL_HTTP_ADDR: `http://localhost:${ports.http}/` }).status === 0,
    );
    expect(healthy(container)).toMatchObject({ status: 1, stderr: 'The agent knows no leader.\n' });

    await first.agent.stop('SIGKILL');
    const successor = await startAgent(container, '-dev');
    await eventually(() => healthy(container).status === 0);
    await successor.agent.stop('SIGTERM');
    expect(readdirSync(container)).toEqual([]);
  });

  test('explains an agent without an API', async () => {
    const container = newContainer();
    await startAgent(container, '-dev', '-hcl=ports { http = -1 }');
    expect(healthy(container)).toMatchObject({
      status: 1,
      stderr: expect.stringContaining('no HTTP or HTTPS port'),
    });
  });
});

test.each([
  ['-log-json=false', /\[INFO\] {2}agent: Consul agent running!$/m],
  ['-log-json', /"@message":"Consul agent running!","@module":"agent"/],
  ['-log-level=warn', /^==> Consul agent running!$/m],
])('with %s, an agent reports its start, even if it cannot record its address', async (flag, line) => {
  const { agent } = await startAgent(join(folder.path, 'missing'), '-dev', flag);
  await expect.poll(() => agent.output()).toMatch(line);
  expect(agent.output()).toContain('set CONSUL_HTTP_ADDR');
});
