/**
 * Discovery and heartbeats through the gateway outlast Consul's servers.
 *
 * @module-tag default-tier
 */

import { beforeAll, describe, expect, test } from 'vitest';
import type { LocalCluster } from '../../../../launch/local-cluster.ts';
import type { GatewayMember } from '../../../../launch/member.ts';
import { eventually, eventuallyHolds } from '../../../../shared/testing/eventually.ts';
import { request, requestText } from '../../../../shared/testing/request.ts';
import { dig, hasTool } from '../../../e2e/tools.ts';
import { addDnsGateway, consul, startConsulCluster, warningsOf } from './installation.ts';

describe.runIf(consul !== undefined && hasTool('dig'))('in front of Consul', () => {
  let cluster: LocalCluster;
  let gateway: GatewayMember;
  let dnsPort: number;
  let discoveryToken: string;

  const send = (path: string, method = 'GET', token = cluster.token) =>
    request(`${gateway.url}/v1/${path}`, { method, token });
  const lookUp = () => dig('+short', '@127.0.0.1', '-p', `${dnsPort}`, 'web.service.consul');
  const targets = async () => (await send('prometheus/sd?service=web', 'GET', discoveryToken)).text;
  const staleRead = () => send('health/service/web?stale');
  const metrics = () => requestText(`${gateway.url}/metrics`, { token: cluster.token });
  const expectDiscovery = async () => {
    expect(lookUp()).toBe('10.0.0.5');
    expect(await targets()).toContain('10.0.0.5:80');
  };
  const expectHeartbeat = async () => {
    const note = crypto.randomUUID();
    expect((await send(`agent/check/pass/service:web?note=${note}`, 'PUT')).status).toBe(200);
    expect(JSON.stringify(await cluster.call(cluster.clients[0], 'agent/checks'))).toContain(note);
  };
  const untilOutage = () => eventually(async () => (await metrics()).includes('proconsul_gateway_outage 1'));

  beforeAll(async () => {
    cluster = await startConsulCluster({ servers: 1, clients: 1, hasGateway: false });
    discoveryToken = cluster.readInitFile('discovery.token').trim();
    ({ gateway, dnsPort } = await addDnsGateway(cluster));
    const Check = { TTL: '1h', Status: 'passing' };
    await cluster.call(gateway, 'agent/service/register', {
      Name: 'web',
      Address: '10.0.0.5',
      Port: 80,
      Check,
    });
  });

  describe.each(['SIGSTOP', 'SIGKILL'] as const)('after %s to all servers', (signal) => {
    beforeAll(async () => {
      await eventuallyHolds(expectDiscovery);
      await eventually(async () => (await staleRead()).text.includes('10.0.0.5'));
      await metrics();
      await expectHeartbeat();
      for (const server of cluster.servers) server.process.kill(signal);
      await untilOutage();
    });

    test('DNS and Prometheus discovery work', expectDiscovery);

    test('a stale read gets the stored response, which says so', async () => {
      await eventuallyHolds(async () => {
        const { headers, status, text } = await staleRead();
        expect([status, headers.get('x-proconsul-stale'), headers.get('x-consul-knownleader')]).toEqual([
          200,
          'true',
          'false',
        ]);
        expect(text).toContain('10.0.0.5');
      });
    });

    test('another token gets no stored response', async () => {
      expect((await send('prometheus/sd?service=web', 'GET', crypto.randomUUID())).text).not.toContain(
        '10.0.0.5',
      );
    });

    test('heartbeats reach the client agent, which stays in the pool', async () => {
      await eventually(async () => (await metrics()).includes('pool_nodes{state="dead"} 1'));
      await expectHeartbeat();
    });

    test('a write to the cached owner warns that the server was not asked', async () => {
      const reply = await send('agent/service/maintenance/web?enable=false', 'PUT');
      expect([reply.status, warningsOf(reply)]).toEqual([200, expect.stringContaining('not asked')]);
    });

    test('an ID that the client agent lacks is not reported as unknown', async () => {
      expect((await send('agent/service/deregister/none', 'PUT')).status).toBe(503);
    });

    test('discovery also works after a restart of the gateway', async () => {
      await gateway.process.stop();
      gateway.start();
      await eventually(async () => (await request(`${gateway.url}/health`)).status === 200);
      await eventuallyHolds(expectDiscovery);
    });

    test('writes work again when the servers return', async () => {
      for (const server of cluster.servers)
        if (signal === 'SIGSTOP') server.process.kill('SIGCONT');
        else server.start();
      await cluster.waitUntilReady();
      await cluster.waitForAgents();
      expect((await send('kv/after', 'PUT')).text.trim()).toBe('true');
      await eventually(async () => !(await staleRead()).headers.has('x-proconsul-stale'));
    });
  });
});
