/** Runs the workload on real processes, for compression and the gateway's wire protocol. */

import { fileURLToPath } from 'node:url';
import { partsOf } from '../../../gateway/adapters/node/lazy-messages.ts';
import { toHeaders } from '../../../gateway/http/message.ts';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import type { AgentMember, Member } from '../../../launch/member.ts';
import { realEnv } from '../../../shared/env.ts';
import { silentLogger } from '../../../shared/log.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import { eventually, HANG_MS } from '../../../shared/testing/eventually.ts';
import { applyRuleToProgram } from '../../doctor-rule/processes.ts';
import { type Deployment, GATEWAY } from './deployment.ts';
import type { Instrumentation } from './instruments.ts';
import type { Scenario } from './simulator.ts';
import { PLAIN_EPISODES } from './workload.ts';

applyRuleToProgram();

/** The programs run from source, which can be instrumented. */
export const SOURCE = {
  agent: fileURLToPath(new URL('../../../node/main.ts', import.meta.url)),
  gateway: fileURLToPath(new URL('../../../gateway/adapters/node/server.ts', import.meta.url)),
};

export async function inProcesses(
  scenario: Scenario,
  serverCount: number,
  instrumentation: Instrumentation,
): Promise<void> {
  await using cluster = new LocalCluster();
  await cluster.init(SOURCE, serverCount);
  process.env.NODE_OPTIONS = `--import=${import.meta.resolve('./preload.ts')}`;
  process.env.PROCONSUL_INSTRUMENTATION = JSON.stringify(instrumentation);
  const settings = {
    performance: { raft_multiplier: 10 },
    limits: { http_max_conns_per_client: 5000 },
  };
  for (let i = 1; i <= serverCount; i++) await cluster.agent(`server${i}`, settings);
  const { servers } = cluster;
  const gateway = await cluster.gateway(GATEWAY);
  for (const machine of [...servers, gateway]) await machine.run(SOURCE);
  for (const server of servers) await cluster.call(server, 'agent/token/dns', { Token: cluster.token });
  await eventually(() => cluster.call(gateway, 'agent/services'));
  await scenario(deploymentOf(cluster, servers, gateway), PLAIN_EPISODES);
}

function deploymentOf(cluster: LocalCluster, servers: readonly AgentMember[], gateway: Member): Deployment {
  const machines = [...servers, gateway];
  const named = (name: string) => machines.find((machine) => machine.name === name) as Member;
  const dns = createRecursor({ env: realEnv, log: silentLogger });
  const leader = async () => (await cluster.leader()).name;
  const snapshot = async (init?: RequestInit) => {
    const response = await cluster.fetch(named(await leader()), 'snapshot', init);
    if (!response.ok) throw new Error(`snapshot: ${response.status} ${await response.text()}`);
    return response.bytes();
  };
  return {
    clock: realEnv.clock,
    managementToken: cluster.token,
    patienceMs: HANG_MS,
    exits: () => machines.map(({ name }) => name),
    leader,
    async send(via, { body, headers = [], method, target }, signal) {
      const init = { method, headers: toHeaders(headers), body: body ?? null, signal: signal ?? null };
      return partsOf(await fetch(named(via).url + target, init));
    },
    resolve: (via, query) =>
      dns.exchange(`127.0.0.1:${(named(via) as AgentMember).ports.dns}`, query, 'udp', HANG_MS),
    save: () => snapshot(),
    restore: async (archive) => void (await snapshot({ method: 'PUT', body: Buffer.from(archive) })),
  };
}
