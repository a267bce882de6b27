/** Runs the services and the caller of docs/examples on a secured cluster, and kills a replica and the leader. */

import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { Member } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { createClient } from '../../../shared/client/client.ts';
import { AbortPolling, eventually } from '../../../shared/testing/eventually.ts';
import { asClient } from '../../doctor-rule/processes.ts';

/** @param project has the package installed and the examples copied into it */
export async function expectExampleFailover(project: string, node: string): Promise<void> {
  const dist = join(project, 'node_modules/proconsul/dist');
  const build = { agent: join(dist, 'node/main.js'), gateway: join(dist, 'gateway/server.js') };
  await using cluster = new LocalCluster();
  await cluster.init(build, 3);
  const servers: Member[] = [];
  for (const n of [1, 2, 3]) servers.push(await cluster.agent(`server${n}`));
  const gateway = await cluster.gateway('gateway');
  for (const machine of [...servers, gateway]) await machine.run(build);
  const client = createClient({ address: gateway.url, token: cluster.token });
  const voters = async () => {
    type Peers = { Servers: { Node: string; Leader: boolean; Voter: boolean }[] };
    return (await client.read<Peers>('/v1/operator/raft/configuration')).value.Servers.filter(
      ({ Voter }) => Voter,
    );
  };
  await eventually(async () => (await voters()).length === 3 && (await client.catalog.nodes()).length === 3);

  const start = (name: string): LocalProcess => {
    const env = { REGISTRY_URL: gateway.url, CONSUL_HTTP_TOKEN: cluster.token };
    const child = startProcess({ name, program: node, args: [join(project, `${name}.mts`)], env });
    onTestFinished(() => child.stop('SIGKILL'));
    return child;
  };
  const [killed, survivor] = [start('orders'), start('orders')];
  for (const replica of [killed, survivor]) await untilRegistered(replica);
  const caller = start('caller');
  const untilServedBy = ({ pid }: LocalProcess) =>
    eventually(
      asClient('the caller', gateway.url, () => hasPrinted(caller, `"servedBy":${pid},`)),
      `a response from process ${pid}`,
    );
  for (const replica of [killed, survivor]) await untilServedBy(replica);

  const leader = await eventually(async () => {
    const { Node } = (await voters()).find(({ Leader }) => Leader) ?? {};
    return servers.find(({ name }) => name === Node)?.process;
  });
  await Promise.all([killed.stop('SIGKILL'), leader.stop('SIGKILL')]);
  await eventually(async () => (await client.health.service('orders', { passing: true })).length === 1);
  // The caller finds a new replica only if its watch has survived the election.
  const added = start('orders');
  await untilRegistered(added);
  await untilServedBy(added);
  expect(caller.isRunning(), caller.output()).toBe(true);
}

async function untilRegistered(replica: LocalProcess): Promise<void> {
  await eventually(() => hasPrinted(replica, 'registered'));
}

function hasPrinted(child: LocalProcess, text: string): boolean {
  if (!child.isRunning()) throw new AbortPolling(child.output().slice(-2000));
  return child.output().includes(text);
}
