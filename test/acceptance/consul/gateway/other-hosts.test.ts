/** A pod that restarts at a new address, and hosts that share an ID, through a gateway in front of either product. */

import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import Consul from 'consul';
import { createClient } from 'proconsul/client';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { type LocalCluster, startCluster } from '../../../../launch/local-cluster.ts';
import { findConsul } from '../../../e2e/tools.ts';

const program = findConsul();
/** The npm client puts only a short body in its error's message. */
const refusal = (text) => ({ response: { body: expect.stringContaining(text) } });

describe.each([['Proconsul'], ...(program ? [['Consul', program]] : [])])(
  'in front of %s',
  (_, consul = undefined) => {
    let cluster: LocalCluster;
    let npm: Consul;
    const addressesOf = async (name) =>
      (await cluster.call(cluster.servers[0], `catalog/service/${name}`))
        .map((each) => each.ServiceAddress)
        .sort();

    beforeAll(async () => {
      cluster = await startCluster({ consul, servers: 1, clients: 1 });
      npm = new Consul({ host: '127.0.0.1', port: cluster.firstGateway.port });
    });
    afterAll(async () => {
      npm?.destroy();
      await cluster?.stop();
    });

    test("a pod that uses Consul's npm client is never refused, and replaces its predecessor with an ID", async () => {
      const register = (address, fields = {}) =>
        npm.agent.service.register({ name: 'pod', address, port: 80, check: { ttl: '1h' }, ...fields });
      await register('192.0.2.1');
      await npm.agent.check.pass('service:pod');
      await register('192.0.2.2');
      await npm.agent.check.pass('service:pod');
      const passing = async () =>
        (await cluster.call(cluster.servers[0], 'health/service/pod?passing')).map(
          ({ Service }) => Service.Address,
        );
      await npm.agent.check.fail({ id: consul ? 'service:pod' : 'service:pod@192.0.2.1', note: 'crashed' });
      await npm.agent.check.pass('service:pod');
      await expect.poll(passing).toEqual(['192.0.2.2']);
      await register('192.0.2.3', { id: 'pod' });
      await expect.poll(() => addressesOf('pod')).toEqual([...(consul ? [] : ['192.0.2.2']), '192.0.2.3']);
    });

    test("a pod that uses Proconsul's client is never refused", async () => {
      const client = createClient({ address: cluster.firstGateway.url });
      await using _former = await client.register({ Name: 'own', Address: '192.0.2.1', Port: 80 });
      await using _next = await client.register({ Name: 'own', Address: '192.0.2.2', Port: 80 });
      await expect.poll(() => addressesOf('own')).toEqual(['192.0.2.1', '192.0.2.2']);
    });

    test('a write that could mean either host is refused', async () => {
      for (const [i, agent] of cluster.agents.entries())
        await cluster.call(agent, 'agent/service/register', { Name: 'web', Address: `192.0.2.${i}` });
      await expect.poll(() => addressesOf('web')).toHaveLength(2);
      await expect(npm.agent.service.deregister('web')).rejects.toMatchObject(refusal('Ambiguous write'));
      await expect(npm.agent.maintenance(true)).rejects.toMatchObject(refusal('Ambiguous write'));
      expect(await addressesOf('web')).toHaveLength(2);
    });

    test("a second host's first heartbeat does not pass the first host's check", async () => {
      const [first, second] = cluster.agents;
      const beat = async (verb, from) => {
        const url = `${cluster.firstGateway.url}/v1/agent/check/${verb}/service:db`;
        return (await promisify(execFile)('curl', ['-sS', '-XPUT', '--interface', from, url])).stdout;
      };
      const register = (agent, Address) =>
        cluster.call(agent, 'agent/service/register', { Name: 'db', Address, Check: { TTL: '1h' } });
      await register(first, '127.0.0.2');
      await expect.poll(() => addressesOf('db')).toHaveLength(1);
      expect(await beat('fail', '127.0.0.2')).toBe('');
      await register(second, '127.0.0.3');
      await expect.poll(() => addressesOf('db')).toHaveLength(2);
      expect(await beat('pass', '127.0.0.3')).toContain('Ambiguous write');
      expect((await cluster.call(first, 'agent/checks'))['service:db'].Status).toBe('critical');
    });
  },
);
