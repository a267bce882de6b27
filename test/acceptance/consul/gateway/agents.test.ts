/**
 * In front of Consul, an agent that is down, frozen or unlisted is no proof that an ID is unknown.
 *
 * @module-tag default-tier
 */

import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { consulMinorVersion } from '../../../../launch/consul.ts';
import type { LocalCluster } from '../../../../launch/local-cluster.ts';
import type { AgentMember } from '../../../../launch/member.ts';
import { createClient } from '../../../../shared/client/client.ts';
import { eventually, eventuallyHolds } from '../../../../shared/testing/eventually.ts';
import { request } from '../../../../shared/testing/request.ts';
import { FOUR_PROCESSES, installPackage, STANDALONE, WORKER } from '../../gateway-runtimes.ts';
import {
  consul,
  createToken,
  type Gateway,
  httpsUrlOf,
  startConsulCluster,
  startGateway,
  warningsOf,
} from './installation.ts';

const service = (ID: string) => ({
  ID,
  Name: 'web',
  Address: '10.0.0.5',
  Check: { TTL: '1h', Status: 'passing' },
});

describe.runIf(consul !== undefined)('in front of Consul', () => {
  let cluster: LocalCluster;
  let server: AgentMember;
  let healthy: AgentMember;
  let failing: AgentMember;
  /** May write `web`, and read no node. */
  let narrowToken: string;

  const registerAt = (agent: AgentMember, id: string) =>
    cluster.call(agent, 'agent/service/register', service(id));
  const has = async (agent: AgentMember, id: string) =>
    id in (await cluster.call<object>(agent, 'agent/services'));
  /** Consul 1.8 reports an unknown ID with 500. */
  const consulsOwn = async (path: string, token = cluster.token) => {
    const { status, text } = await request(`${healthy.url}/v1/${path}`, { method: 'PUT', token });
    return { status, text };
  };

  beforeAll(async () => {
    cluster = await startConsulCluster({ servers: 1, clients: 2 });
    await cluster.firstGateway.crash();
    [server, healthy, failing] = cluster.agents;
    installPackage(cluster.folder);
    narrowToken = await createToken(cluster, 'web', 'service "web" { policy = "write" }');
  });

  const FAULTS = [
    {
      fault: 'down',
      begin: () => failing.crash(),
      end: () => failing.isRunning() || failing.start(),
    },
    {
      fault: 'frozen',
      begin: () => failing.process.kill('SIGSTOP'),
      end: () => failing.process.kill('SIGCONT'),
    },
  ];

  describe.each([STANDALONE, WORKER])('$name', (runtime) => {
    describe.each(FAULTS)('with an agent $fault', ({ fault, begin, end }) => {
      const id = (name: string) => `${name}-${fault}-${runtime === WORKER ? 'worker' : 'node'}`;
      let gateway: Gateway;

      beforeAll(async () => {
        await cluster.waitForAgents();
        // A request that the gateway retried would outlast its client's timeout.
        gateway = await startGateway(cluster, runtime, undefined, { GATEWAY_RETRY_DEADLINE: '2m' });
        await registerAt(failing, id('away'));
        await registerAt(healthy, id('here'));
        expect((await gateway.put(`agent/check/pass/service:${id('away')}`)).status).toBe(200);
        await begin();
      });
      afterAll(async () => {
        end();
        await gateway?.process.stop('SIGKILL');
      });

      test.each(['service/deregister/', 'check/deregister/service:'])('%s gets 503', async (path) => {
        const reply = await gateway.put(`agent/${path}${id('away')}`);
        expect([reply.status, reply.headers.get('retry-after')]).toEqual([503, '2']);
        expect(reply.text).toMatch(/client2 \(https:\/\/.*gone for good.*-nodes/s);
        expect(reply.text).not.toMatch(/Unknown (service|check)|client1|service:write/);
      });

      test('maintenance gets 503', async () => {
        const reply = await gateway.put(`agent/service/maintenance/${id('away')}?enable=true`);
        expect([reply.status, reply.headers.get('retry-after')]).toEqual([503, '2']);
      });

      test('the 503 mentions that another agent has denied the token', async () => {
        const reply = await gateway.put(`agent/service/deregister/${id('here')}`, '', { token: '' });
        expect([reply.status, reply.text]).toEqual([503, expect.stringContaining('service:write')]);
      });

      test('a token without node:read does not learn the name or address', async () => {
        const refused = await gateway.put(`agent/service/deregister/${id('away')}`, '', {
          token: narrowToken,
        });
        const accepted = await gateway.put('agent/service/register', service(id('narrow')), {
          token: narrowToken,
        });
        expect([refused.status, accepted.status]).toEqual([503, 200]);
        for (const text of [refused.text, warningsOf(accepted)]) {
          expect(text).toContain(': *');
          expect(text).not.toMatch(/client2|https:/);
        }
      });

      test('registrations and other deregistrations succeed, and name the agent', async () => {
        // An update of a cached ID asks no other agent, so only a poll reveals the fault.
        await eventually(async () => {
          await gateway.send('status/leader');
          return (await request(`${gateway.url}/metrics`, { token: cluster.token })).text.includes(
            '"dead"} 1',
          );
        });
        for (const reply of [
          await gateway.put('agent/service/register', service(id('new'))),
          await gateway.put('agent/service/register', service(id('new'))),
          await gateway.put('agent/check/register', { Name: id('check'), ServiceID: id('new'), TTL: '1h' }),
          await gateway.put(`agent/check/deregister/${id('check')}`),
          await gateway.put(`agent/service/deregister/${id('here')}`),
        ])
          expect([reply.status, warningsOf(reply)]).toEqual([
            200,
            expect.stringMatching(/not asked.*client2/),
          ]);
        expect([await has(healthy, id('new')), await has(healthy, id('here'))]).toEqual([true, false]);
      });

      test("a heartbeat gets Consul's response to an unknown check", async () => {
        const path = `agent/check/pass/service:${id('away')}`;
        await eventually(async () => (await gateway.put('agent/check/pass/none')).status !== 503);
        expect(await gateway.put(path)).toMatchObject(await consulsOwn(path));
      });

      test('a merged list names the agent as missing', async () => {
        expect((await gateway.send('agent/services')).headers.get('x-proconsul-missing-agents')).toBe(
          'client2',
        );
      });

      test('a request that names the agent gets 503', async () => {
        const headers = { 'X-Proconsul-Node': 'client2' };
        const reply = await gateway.put(`agent/service/deregister/${id('away')}`, '', { headers });
        expect([reply.status, reply.headers.get('retry-after')]).toEqual([503, '2']);
      });

      test('after its return, nothing was replayed, and the deregistration succeeds', async () => {
        end();
        await eventually(async () => (await gateway.send(`agent/service/${id('away')}`)).status === 200);
        expect(await has(failing, id('away'))).toBe(true);
        const reply = await gateway.put(`agent/service/deregister/${id('away')}`);
        expect([reply.status, warningsOf(reply)]).toEqual([200, '']);
        expect(await has(failing, id('away'))).toBe(false);
      });
    });

    describe('with an agent unlisted', () => {
      let gateway: Gateway;

      beforeAll(async () => {
        await cluster.waitForAgents();
        gateway = await startGateway(cluster, runtime, cluster.gatewayNodes.slice(0, 2));
        await registerAt(failing, 'unlisted');
      });
      afterAll(() => gateway?.process.stop('SIGKILL'));

      test.each(['service/deregister/unlisted', 'check/deregister/service:unlisted'])(
        "%s gets Consul's response, and a warning",
        async (path) => {
          const reply = await gateway.put(`agent/${path}`);
          expect(reply).toMatchObject(await consulsOwn(`agent/${path}`));
          expect(warningsOf(reply)).toMatch(/^Only the agents in GATEWAY_NODES \(-nodes\) were asked/);
        },
      );

      test('its ID can be registered on another host', async () => {
        const registered = await gateway.put('agent/service/register', service('unlisted'));
        const removed = await gateway.put('agent/service/deregister/unlisted');
        for (const reply of [registered, removed])
          expect([reply.status, warningsOf(reply)]).toEqual([200, '']);
        expect(await has(failing, 'unlisted')).toBe(true);
      });

      test('a session without Node gets a warning', async () => {
        for (const body of [undefined, { TTL: '10s' }, { Node: null }]) {
          const reply = await gateway.put('session/create', body);
          expect([reply.status, warningsOf(reply)]).toEqual([200, expect.stringContaining('depends on one')]);
        }
        const named = await gateway.put('session/create', { node: server.name });
        const denied = await gateway.put('session/create', {}, { token: narrowToken });
        expect([named.status, denied.status, warningsOf(named) + warningsOf(denied)]).toEqual([200, 403, '']);
      });

      test('the log says once how many agents are used', () => {
        expect(gateway.process.output().match(/using \d.*? agents/g)).toEqual(['using 2 of 3 Consul agents']);
      });
    });
  });

  test('several processes log the number of agents once', async () => {
    await using gateway = await startGateway(cluster, FOUR_PROCESSES, [httpsUrlOf(cluster, server)]);
    await eventually(() => gateway.process.output().includes('using 1 of 3 Consul agents'));
    for (let i = 0; i < 20; i++) await gateway.send('catalog/nodes', { headers: { Connection: 'close' } });
    expect(gateway.process.output().match(/using \d/g)).toHaveLength(1);
  });

  test('a Timeout or TTL without a unit is refused', async () => {
    await using gateway = await startGateway(cluster, STANDALONE);
    await registerAt(healthy, 'hasty');
    for (const [path, body] of [
      ['service/register', { Name: 'hasty', Address: '127.0.0.1', Check: { ttl: 30 } }],
      ['check/register', { Name: 'beat', ServiceID: 'hasty', TTL: 30 }],
    ]) {
      const reply = await gateway.put(`agent/${path}`, body);
      expect([reply.status, reply.text]).toEqual([400, expect.stringContaining('"TTL": "30s"')]);
    }
  });

  test('the same ID on several hosts is refused', async () => {
    await using gateway = await startGateway(cluster, STANDALONE);
    for (const agent of [healthy, failing])
      await cluster.call(agent, 'agent/service/register', { Name: 'exporter', Port: 9100 });
    for (const path of ['register', 'maintenance/exporter?enable=true', 'deregister/exporter']) {
      const reply = await gateway.put(`agent/service/${path}`, { Name: 'exporter', Port: 9100 });
      expect([reply.status, reply.text]).toEqual([400, expect.stringContaining('several agents have')]);
    }
  });

  describe.each([STANDALONE, WORKER])('$name, with restricted tokens', (runtime) => {
    const id = (name: string) => `${name}-${runtime === WORKER ? 'worker' : 'node'}`;

    test('maintenance with an end is refused, because Consul would ignore the end', async () => {
      await using gateway = await startGateway(cluster, runtime);
      await registerAt(healthy, id('timed'));
      const refusal = [400, expect.stringContaining('needs Proconsul 0.10.0')];
      for (const path of [`service/maintenance/${id('timed')}`, 'maintenance']) {
        const reply = await gateway.put(`agent/${path}?enable=true&for=1h`);
        expect([reply.status, reply.text]).toEqual(refusal);
      }
      const { agent } = createClient({ address: healthy.url, token: cluster.token });
      for (const pending of [
        () => agent.services.setMaintenance(id('timed'), true, '', { forMs: 1000 }),
        () => agent.setMaintenance(true, '', { forMs: 1000 }),
      ])
        expect(await pending().catch(({ status, message }) => [status, message])).toEqual(refusal);
      expect(Object.keys(await cluster.call(healthy, 'agent/checks')).join()).not.toMatch(
        /_node_maint|maintenance:timed/,
      );
    });

    test("a token that may not see the instance gets its agent's refusal", async () => {
      await using gateway = await startGateway(cluster, runtime);
      // The gateway would choose a client agent for an unknown ID.
      await cluster.call(server, 'agent/service/register', { Name: id('db') });
      expect(
        (await gateway.put(`agent/service/deregister/${id('db')}`, '', { token: narrowToken })).status,
      ).toBe(403);
    });

    test("a token that may not see the check gets its agent's refusal, if Consul says that it hid one", async () => {
      await using gateway = await startGateway(cluster, runtime);
      await cluster.call(server, 'agent/service/register', { Name: id('queue'), Check: { TTL: '1h' } });
      const path = `agent/check/deregister/service:${id('queue')}`;
      const agent = consulMinorVersion(consul) >= 11 ? server : healthy;
      const { status, text } = await request(`${agent.url}/v1/${path}`, {
        method: 'PUT',
        token: narrowToken,
      });
      expect(await gateway.put(path, '', { token: narrowToken })).toMatchObject({ status, text });
    });

    test("another team's use of an ID does not keep its owner from updating it", async () => {
      await using gateway = await startGateway(cluster, runtime);
      const rules = 'service_prefix "" { policy = "read" } service "mail" { policy = "write" }';
      const token = await createToken(cluster, id('mail'), rules);
      await cluster.call(server, 'agent/service/register', { ID: id('taken'), Name: 'mail' });
      // This token cannot see the first instance, so the gateway chooses a client agent, and caches it.
      expect(
        (await gateway.put('agent/service/register', service(id('taken')), { token: narrowToken })).status,
      ).toBe(200);
      const updated = await gateway.put(
        'agent/service/register',
        { ID: id('taken'), Name: 'mail', Port: 25 },
        { token },
      );
      expect(updated.status).toBe(200);
      expect(await cluster.call(server, `agent/service/${id('taken')}`)).toMatchObject({
        Service: 'mail',
        Port: 25,
      });
    });
  });

  test('an agent that was down when the gateway started is named by its URL', async () => {
    await failing.crash();
    onTestFinished(async () => {
      failing.start();
      await cluster.waitForAgents();
    });
    await using gateway = await startGateway(cluster, STANDALONE);
    const headers = { 'X-Proconsul-Node': 'client2' };
    expect((await gateway.put('agent/service/deregister/none', '', { headers })).status).toBe(503);
    const reply = await gateway.put('agent/service/deregister/none');
    expect([reply.status, reply.text]).toEqual([503, expect.stringContaining(httpsUrlOf(cluster, failing))]);
  });

  test('health watches at a client agent are not repeated at the leader', async () => {
    await using gateway = await startGateway(cluster, STANDALONE, cluster.gatewayNodes.slice(1));
    await cluster.call(healthy, 'agent/service/register', { Name: 'watched', Check: { TTL: '1h' } });
    const path = 'health/service/watched';
    const backends = new Set<string | null>();
    let reply = await gateway.send(path);
    for (let change = 1; change <= 10; change++) {
      await cluster.call(
        healthy,
        `agent/check/${change % 2 ? 'pass' : 'fail'}/service:watched?note=n${change}.`,
        {},
      );
      do {
        reply = await gateway.send(`${path}?stale&index=${reply.headers.get('x-consul-index')}`);
        backends.add(reply.headers.get('x-consul-query-backend'));
      } while (!reply.text.includes(`n${change}.`));
    }
    // A repeated read does not block, and Consul streams only those that do.
    expect([...backends]).toEqual([consulMinorVersion(consul) >= 10 ? 'streaming' : null]);
    await eventuallyHolds(() => expect(gateway.process.output()).not.toContain('has a leader again'));
  });
});
