/** The Connect root expires beside agents of the last release, and again through a restore. A gateway uses an `auto_encrypt` client. */

import { X509Certificate } from 'node:crypto';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { canFakeClocks, fakeClockEnv, setFakeClock } from '../../e2e/fake-clock.ts';
import { LAST_RELEASE, releaseBuild } from '../../releases.ts';

const DAYS_OFF = 6;

test.runIf(canFakeClocks())(
  'agents and a gateway follow the rotations of an upgraded leader and of one of the last release',
  async () => {
    const folder = temporaryFolder();
    onTestFinished(folder.remove);
    const clockFile = join(folder.path, 'clock');
    setFakeClock(clockFile, 0);
    const previous = releaseBuild(LAST_RELEASE);
    await using cluster = new LocalCluster({ env: fakeClockEnv(clockFile), release: previous });
    await cluster.init(previous, 2);
    const settings = { auto_encrypt: { allow_tls: true }, connect: { ca_config: { RootCertTTL: '120h' } } };
    const [old, upgraded] = [
      await cluster.agent('server1', settings),
      await cluster.agent('server2', settings),
    ];
    const gateway = await cluster.gateway('gateway', { GATEWAY_NODES_AUTO_ENCRYPT: 'true' });
    const client = await cluster.agent('client', {
      auto_encrypt: { tls: true },
      tls: { defaults: { ca_file: join(cluster.folder, 'init/consul-agent-ca.pem') } },
    });

    /** Waits for a leaf from an unexpired root, and for a new connection from the gateway to the client. */
    async function workingRoot(service, former?) {
      const root = await eventually(async () => {
        const { Roots } = await cluster.call(old, 'connect/ca/roots?stale');
        const { ID, NotAfter, RootCert } = Roots.find(({ Active }) => Active);
        expect(ID).not.toBe(former);
        expect(Date.parse(NotAfter)).toBeGreaterThan(Date.now() + DAYS_OFF * 86_400_000);
        const { CertPEM } = await cluster.call(client, `agent/connect/ca/leaf/${service}`);
        return new X509Certificate(CertPEM).verify(new X509Certificate(RootCert).publicKey) && ID;
      }, `a leaf for ${service}`);
      await gateway.run(CURRENT, 'SIGKILL');
      await reachClient();
      return root;
    }

    async function reachClient() {
      const headers = { 'X-Consul-Token': cluster.token, 'X-Proconsul-Node': 'client' };
      await eventually(async () => {
        const self = await (await cluster.fetch(gateway, 'agent/self', { headers })).json();
        return self.Config.NodeName === 'client';
      }, 'the gateway to reach the client');
    }

    const rotate = () =>
      eventually(async () => {
        await cluster.transferLeader(upgraded);
        return (await cluster.call(old, 'connect/ca/roots?stale')).Roots.length === 2;
      }, 'a rotation');

    await upgraded.run(CURRENT);
    old.start();
    const archive = await eventually(async () => {
      await cluster.call(old, 'connect/ca/roots');
      await cluster.call(old, 'acl/token/self');
      const response = await cluster.fetch(old, 'snapshot');
      return response.ok && response.arrayBuffer();
    }, 'a snapshot with the first root');
    setFakeClock(clockFile, DAYS_OFF);
    await rotate();
    client.start();
    const second = await workingRoot('web');

    // The restore brings the expired root back.
    await client.run(CURRENT);
    await cluster.transferLeader(old);
    expect(await workingRoot('db')).toBe(second);
    const renewals = () => client.process.output().split('automatically upgraded to TLS').length;
    const before = renewals();
    await eventually(async () => (await cluster.fetch(old, 'snapshot', { method: 'PUT', body: archive })).ok);
    await eventually(() => renewals() > before, 'a new certificate');
    await workingRoot('db', second);

    // Without a server, a restarted gateway has only its saved roots.
    await Promise.all([old.crash(), upgraded.crash()]);
    await gateway.process.stop('SIGTERM');
    gateway.start();
    await reachClient();
  },
);
