import { expect, test, vi } from 'vitest';
import { ACTIVE_MS, CallerTable, RPC_PEER } from '../../../shared/callers/caller-table.ts';
import { SecuredCluster } from './cluster.ts';

test('an agent that loads its floating services or syncs does not count as another caller', () =>
  SecuredCluster.run(async (cluster) => {
    await cluster.sleep(2 * ACTIVE_MS);
    using enter = vi.spyOn(CallerTable.prototype, 'enter');
    for (const Name of 'abcdefgh') await cluster.ok('PUT', 'agent/service/register', { body: { Name } });
    cluster.kill('client1');
    await cluster.sleep(20_000);
    expect(Object.keys(await cluster.ok('GET', 'agent/services'))).toHaveLength(8);
    await cluster.changeLeader();
    await cluster.sleep(5000);
    const names = enter.mock.calls.flatMap(([{ address }, endpoint, , isRoutine]) =>
      address.startsWith(RPC_PEER) && !isRoutine ? endpoint.name : [],
    );
    expect([...new Set(names)]).toEqual(['Floating.Register']);
  }));
