/** `services reclaim`: registers the floating services that agents keep from a lost cluster. */

import { messageOf } from '../../../shared/errors.ts';
import type { ApiClient } from '../../cli-runtime/api-client.ts';
import { printableLine } from '../../cli-runtime/table.ts';
import { isPoolRestricted } from '../../lib/restricted-pool.ts';
import { clientCommand } from '../client-command.ts';

const REMEDY = 'run this command against a gateway or that agent';

interface PoolAgent {
  readonly id: string;
  readonly node: string;
  readonly role: 'server' | 'client';
  readonly status: string;
  readonly cluster?: string;
  readonly orphans?: string;
  readonly httpAddress: string;
  readonly httpsAddress: string;
}

export const reclaim = clientCommand({
  synopsis: 'Registers the floating services of a lost cluster again',
  usage: `Usage: proconsul services reclaim [options]

  After all servers have lost their data, agents keep their floating services,
  but the tokens that registered them no longer exist. This command makes every
  agent register them with your token's permissions. The token is not stored.
  It needs 'node:read', 'agent:write', and 'service:write' for those services.
  It reaches only running agents, so repeat it after starting another.`,
  isLocal: true,
  flags: {},
  maxArgs: 0,
  async run({ client, io }) {
    const pool = await client.get<PoolAgent[]>('/v1/internal/proconsul/pool');
    if (pool.length === 0) throw new Error("Cannot list the agents: the token needs 'node:read'.");
    const holders = pool.filter(({ orphans, status }) => orphans !== undefined && status === 'alive');
    let failures = 0;
    for (const agent of holders) {
      try {
        await send(await routeTo(agent, client), agent, 'PUT', '/v1/agent/reclaim');
        io.out(printableLine(`Reclaimed the services of ${agent.node}.`));
      } catch (error) {
        failures++;
        io.err(printableLine(`Error reclaiming the services of ${agent.node}: ${messageOf(error)}`));
      }
    }
    if (failures > 0) throw new Error(`Services remain on ${failures} of ${holders.length} agents.`);
    const late = inFormerCluster(pool);
    if (late.length > 0)
      throw new Error(
        `These agents have not switched to the servers' cluster yet: ${late.join(', ')}. Repeat the command.`,
      );
    return holders.length === 0 ? 'No live agent keeps services of a lost cluster.\n' : '';
  },
});

/** An agent announces the services that it keeps only after it has switched. @returns the agents' names */
function inFormerCluster(pool: readonly PoolAgent[]): string[] {
  const live = pool.filter(({ cluster, status }) => cluster && status === 'alive');
  const current = live.find(({ role }) => role === 'server')?.cluster;
  return live.flatMap(({ cluster, node }) => (current === undefined || cluster === current ? [] : node));
}

/** A gateway reaches every agent. Otherwise the agent's own address is used, but never HTTP in place of HTTPS. */
async function routeTo(agent: PoolAgent, client: ApiClient): Promise<ApiClient> {
  const selfAt = async (route: ApiClient) => JSON.parse(await send(route, agent, 'GET', '/v1/agent/self'));
  const { Config, DebugConfig } = await selfAt(client);
  if (Config.NodeID === agent.id) return client;
  if (await isPoolRestricted(client, DebugConfig))
    throw new Error(
      `tokens are restricted to chosen agents, so its announced address is not used; ${REMEDY}`,
    );
  const routes = [
    { 'http-addr': agent.httpsAddress },
    // The certificate that client agents share names none of their addresses.
    { 'http-addr': agent.httpsAddress, 'tls-server-name': `${agent.role}.${Config.Datacenter}.consul` },
    { 'http-addr': client.origin?.startsWith('https:') ? '' : agent.httpAddress },
  ];
  const reasons = new Set<string>();
  for (const route of routes.filter((each) => each['http-addr'])) {
    try {
      const direct = await client.with(route);
      if ((await selfAt(direct)).Config.NodeID === agent.id) return direct;
      reasons.add(`${route['http-addr']} reaches a different agent`);
    } catch (error) {
      reasons.add(messageOf(error));
    }
  }
  throw new Error([...reasons, REMEDY].join('; '));
}

async function send(
  client: ApiClient,
  { node }: PoolAgent,
  method: 'GET' | 'PUT',
  path: string,
): Promise<string> {
  const response = await client.open({ method, path, headers: { 'X-Proconsul-Node': node } });
  return Buffer.concat(await response.toArray()).toString();
}
