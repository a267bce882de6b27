/** The servers record that a floating check waits for its machine's agent, and the agent that holds it knows. */

import { expect, test } from 'vitest';
import { floatingGet, floatingResults } from '../../../node/rpc/endpoints.ts';
import { absentMachineOutput } from '../../../shared/instances/machine-checks.ts';
import { MANAGEMENT, SecuredCluster } from './cluster.ts';

const CALL = { datacenter: '', token: MANAGEMENT, consistency: 'default' };
const probe = () => async () => ({ status: 'passing', output: 'active' });

test('the wait outlasts a repeated output, and ends with a real result', () =>
  SecuredCluster.run(
    async (cluster) => {
      const Address = cluster.ipOf('client1');
      const body = { Name: 'db', Address, Check: { CheckID: 'unit', OSService: 'db', Interval: '5s' } };
      await cluster.ok('PUT', 'agent/service/register', { body });
      const { server } = cluster.agent('server1');
      const check = async () => (await cluster.ok('GET', 'health/checks/db'))[0];
      const placement = async () =>
        (await server.read(floatingGet, { node: (await check()).Node, ids: ['db'] }, CALL)).value[0];
      const output = absentMachineOutput(Address);
      const waits = [{ checkId: 'unit', output, wait: { awaitsMachine: true } }];

      cluster.kill('client1');
      await cluster.sleep(60_000);
      const { node, generation, ...placed } = await placement();
      expect([node === 'client1', placed.waits]).toEqual([false, waits]);
      expect(await check()).toMatchObject({ Status: 'critical', Output: output });

      const results = [{ serviceId: 'db', generation, checkId: 'unit', status: 'critical', output }];
      expect(await server.write(floatingResults, { node, results }, CALL)).toEqual([true]);
      expect((await placement()).waits).toEqual(waits);

      await cluster.restart('client1');
      await cluster.eventually(async () => expect(await check()).toMatchObject({ Status: 'passing' }));
      expect((await placement()).waits).toBeUndefined();
    },
    undefined,
    { probe },
  ));
