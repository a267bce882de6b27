/** `doctor` finds catalog problems on a running secured cluster, using only its documented permissions. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { cli, startAgent, type TestAgent, temporaryFolder, waitForLeader } from '../../e2e/agent-process.ts';
import { createToken, putJson, useSecuredCluster } from '../../e2e/security.ts';
import { canUseNamespaces } from '../../e2e/tools.ts';
import { TOKENS } from '../../secured-config.ts';

useSecuredCluster();

const RULES = 'operator = "read" agent_prefix "" { policy = "read" } node_prefix "" { policy = "read" }';
const NO_BACKUP = { Name: 'no-backup', Text: 'scheduled snapshots are off on server' };
const CLIENT_NOT_CHECKED = 'the settings and disks of client (run `proconsul doctor` there)';

const folder = temporaryFolder();
let server: TestAgent;
let client: TestAgent;
let token: string;

beforeAll(async () => {
  server = await startAgent(folder.path, 'server', ['-server', '-bootstrap']);
  await waitForLeader(server);
  client = await startAgent(folder.path, 'client', [
    '-bind=127.0.0.2',
    '-hcl=consumer_report_interval = "2s"',
    `-retry-join=127.0.0.1:${server.ports.serfLan}`,
  ]);
  await waitForLeader(client);
  token = (await createToken(server.url, `${RULES} service_prefix "" { policy = "read" }`)).secret;
  const clocks = () => fetchJson(`${server.url}/v1/internal/proconsul/clocks`);
  await eventually(async () => (await clocks())?.some(({ Name }) => Name === 'client'), "the client's clock");
});

afterAll(async () => {
  await Promise.all([client, server].map((agent) => agent?.process.stop('SIGKILL')));
  folder.remove();
});

async function findings(prefix: string): Promise<string[]> {
  const { stdout } = await cli(server, 'doctor', '-format=json', `-token=${token}`);
  const report = JSON.parse(stdout) as { Findings: { Name: string; Text: string }[]; Unseen: string[] };
  expect(report.Unseen).toEqual([CLIENT_NOT_CHECKED]);
  return report.Findings.filter(({ Name }) => Name.startsWith(prefix)).map(({ Text }) => Text);
}

test('reports a client agent whose token is invalid, until it gets a valid one', async () => {
  await putJson(`${client.url}/v1/agent/token/agent`, { Token: 'lost-in-a-restore' });
  await expect
    .poll(() => findings('sync-refused'), { interval: 1000 })
    .toEqual(['client: the servers refuse its catalog updates']);
  await putJson(`${client.url}/v1/agent/token/agent`, { Token: TOKENS.agent });
  await expect.poll(() => findings('sync-refused'), { interval: 1000 }).toEqual([]);
});

test('reports floating services that depend on their machine', async () => {
  const Check = { TCP: `localhost:${client.ports.http}`, Interval: '1h' };
  const url = `${client.url}/v1/agent/service/register`;
  await putJson(url, { Name: 'pinned', Check });
  for (const service of [
    { Name: 'bare', Port: 80 },
    { Name: 'blackbox-target' },
    { Name: 'probed', Address: '192.0.2.1', Check },
    { Name: 'fine', Address: '192.0.2.1' },
  ])
    await fetch(url, {
      method: 'PUT',
      headers: { 'X-Proconsul-Floating': '1' },
      body: JSON.stringify(service),
    });
  expect(await findings('floating-')).toEqual([
    'service "bare" has no address',
    'check "service:probed" of service "probed" probes localhost',
  ]);
});

test('reports a catalog record that disagrees with gossip', async () => {
  await expect.poll(() => findings('catalog-mismatch'), { interval: 1000 }).toEqual([]);
  const record = await fetchJson<{ Node: { ID: string } }>(`${server.url}/v1/catalog/node/client`);
  // The agent repairs its record at the next full sync, which may come first.
  const found = await eventually(async () => {
    await putJson(`${server.url}/v1/catalog/register`, {
      ID: record?.Node.ID,
      Node: 'client',
      Address: '192.0.2.9',
    });
    return (await findings('catalog-mismatch'))[0];
  }, 'the finding');
  expect(found).toBe('client has the address 127.0.0.2, but the catalog has 192.0.2.9');
});

test('warns about a service that does not fit in a default DNS answer', async () => {
  const statuses = {
    large: ['passing', 'passing', 'passing', 'warning'],
    ailing: ['passing', 'passing', 'passing', 'critical'],
  };
  for (const [Service, list] of Object.entries(statuses))
    for (const [i, Status] of list.entries())
      await putJson(`${server.url}/v1/catalog/register`, {
        Node: `external-${i}`,
        Address: `192.0.2.${i + 20}`,
        Service: { Service },
        Check: { Name: Service, ServiceID: Service, Status },
      });
  const report = async (agent: TestAgent, secret: string) =>
    JSON.parse((await cli(agent, 'doctor', '-format=json', `-token=${secret}`)).stdout);
  const Text = 'service "large" has 4 healthy instances, but a default DNS answer holds 3';
  expect((await report(server, token)).Warnings).toMatchObject([
    { Name: 'dns-answer-size', Text },
    NO_BACKUP,
  ]);
  expect(await findings('dns-')).toEqual([]);
  expect((await cli(server, 'doctor')).stdout).toContain(`Warning: dns-answer-size: ${Text}\n`);
  // A service without a healthy instance, which the next token cannot see.
  await putJson(`${server.url}/v1/agent/service/register`, { Name: 'starting', Check: { TTL: '1h' } });
  const { secret } = await createToken(server.url, RULES);
  await expect
    .poll(() => report(server, secret), { interval: 1000 })
    .toMatchObject({
      Warnings: [NO_BACKUP],
      Unseen: [
        'DNS answer sizes of the services that the token cannot read',
        expect.stringMatching(/^lookups of services .*'service:read'/),
        'the health of the services that the token cannot read',
        CLIENT_NOT_CHECKED,
      ],
    });
  await client.process.stop();
  client.start([
    '-bind=127.0.0.2',
    `-retry-join=127.0.0.1:${server.ports.serfLan}`,
    '-hcl=consumer_report_interval = "2s"',
    '-hcl=dns_config { enable_truncate = true }',
  ]);
  await waitForLeader(client);
  expect(await report(client, token)).toMatchObject({
    Warnings: [{ Name: 'service-down' }, NO_BACKUP],
    Unseen: [],
  });
});

test('reports stalled ACL replication and a failed datacenter, until its remedies are followed', async ({
  onTestFinished,
}) => {
  const secondary = await startAgent(folder.path, 'far', [
    '-server',
    '-bootstrap',
    '-datacenter=dc2',
    `-retry-join-wan=127.0.0.1:${server.ports.serfWan}`,
    '-hcl=primary_datacenter = "dc1" telemetry { prometheus_retention_time = "1h", disable_hostname = true }',
  ]);
  onTestFinished(() => secondary.process.stop('SIGKILL'));
  const report = async () => (await cli(secondary, 'doctor')).stdout;
  const metrics = async () => (await fetch(`${secondary.url}/v1/agent/metrics?format=prometheus`)).text();
  await expect.poll(metrics).toContain('\nconsul_leader_replication_acl_policies_status 0');
  await expect
    .poll(report, { interval: 1000 })
    .toMatch(/acl-replication-stalled: .* from dc1: the leader has no replication token/);
  await putJson(`${secondary.url}/v1/agent/token/replication`, { Token: token });
  await expect.poll(report, { interval: 1000 }).toMatch(/acl-replication-stalled: .*Permission denied/);
  await putJson(`${secondary.url}/v1/agent/token/replication`, { Token: TOKENS.management });
  await expect.poll(metrics).toContain('\nconsul_leader_replication_acl_policies_status 1');
  await expect.poll(metrics).toContain('\nconsul_wan_alive_servers{remote="dc1"} 1');
  await expect.poll(report, { interval: 1000 }).not.toMatch(/^$|acl-replication|datacenter-failed/);

  await secondary.process.stop('SIGKILL');
  expect(await findings('datacenter-')).toEqual([expect.stringMatching(/^dc2 does not respond/)]);
  await cli(server, 'force-leave', '-wan', '-prune', 'far.dc2');
  await expect.poll(() => findings('datacenter-'), { interval: 1000 }).toEqual([]);
});

// Mounting takes the same privilege as creating namespaces.
test.runIf(canUseNamespaces())(
  "names a follower's full disk, which also sets the alert's metric",
  async ({ onTestFinished }) => {
    const disk = join(folder.path, 'small');
    mkdirSync(disk);
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=2m', 'tmpfs', disk]);
    onTestFinished(() => void execFileSync('umount', ['--lazy', disk]));
    const follower = await startAgent(disk, 'follower', [
      '-server',
      '-read-replica',
      `-retry-join=127.0.0.1:${server.ports.serfLan}`,
      '-hcl=telemetry { prometheus_retention_time = "1h", disable_hostname = true }',
    ]);
    onTestFinished(() => follower.process.stop('SIGKILL'));
    await waitForLeader(follower);
    const gauge = async () =>
      /^consul_raft_disk_full (\d)$/m.exec(
        await (await fetch(`${follower.url}/v1/agent/metrics?format=prometheus`)).text(),
      )?.[1];
    const ownFindings = async () =>
      (await findings('disk-full')).filter((text) => text.startsWith('follower'));
    await expect.poll(gauge).toBe('0');

    const ballast = join(disk, 'ballast');
    expect(() => writeFileSync(ballast, Buffer.alloc(2 ** 21))).toThrow('ENOSPC');
    await putJson(`${server.url}/v1/kv/large`, 'x'.repeat(100_000));
    await expect.poll(gauge).toBe('1');
    await expect
      .poll(ownFindings, { interval: 1000 })
      .toEqual([expect.stringContaining('the Raft log cannot be written')]);
    rmSync(ballast);
    await expect.poll(gauge).toBe('0');
    await expect.poll(ownFindings, { interval: 1000 }).toEqual([]);
  },
);

test('says that no server responds, even if the token cannot be resolved', async () => {
  const unused = await createToken(server.url, RULES);
  await server.process.stop('SIGKILL');
  for (const secret of [token, unused.secret]) {
    const { code, stdout } = await cli(client, 'doctor', `-token=${secret}`);
    expect([code, stdout]).toEqual([
      1,
      expect.stringMatching(/^no-servers: no server responds .*docs\/operate\/recovery.md/s),
    ]);
    expect(stdout).not.toContain('no-leader');
  }
});
