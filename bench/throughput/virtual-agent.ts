/**
 * The CPU time of requests to the virtual agent, by the role of the process, with ACLs and no TLS. Each is sent through
 * gateways that list all agents, only the servers, and only the client agents. The leader relays the heartbeats of the
 * second. The clusters take turns. Linux only.
 *
 * npm run bench -- virtual-agent [--baseline 0.11.0] [--rounds 3]
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { baselineBuild, type ReleaseBuild } from '../../test/releases.ts';
import { parseFlags } from '../harness/flags.ts';
import { httpRequestBytes, runHttpLoad } from '../harness/http-load.ts';
import { cpuUs } from '../harness/process-usage.ts';
import { alternate, printRounds, type Sample } from '../harness/rounds.ts';
import { createToken, startAclCluster } from '../harness/targets-cluster.ts';

const CONNECTIONS = 32;
const INSTANCES = 2000;
const LISTED = 100;
/** Includes the work that a request leaves for later, such as an agent's fetch of its placement. */
const SETTLE_MS = 1500;

const flags = parseFlags({ baseline: { type: 'string' }, rounds: { type: 'string', default: '3' } });
await using cleanup = new AsyncDisposableStack();
const subjects = new Map([['Proconsul', await start(undefined)]]);
if (flags.baseline !== undefined) subjects.set(flags.baseline, await start(baselineBuild(flags.baseline)));
// The first round warms up.
await alternate(subjects, 1, (measure) => measure());
printRounds(
  'CPU time per request in µs',
  await alternate(subjects, Number(flags.rounds), (measure) => measure()),
);

async function start(release: ReleaseBuild | undefined): Promise<() => Promise<Sample>> {
  const cluster = await startAclCluster(release, cleanup);
  const token = await createToken(cluster, 'owner', 'service_prefix "host-" { policy = "write" }');
  const gateways = {
    'all agents': { url: cluster.urls[0] as URL, pid: cluster.gatewayPid },
    servers: await cluster.addGateway(cluster.servers),
    clients: await cluster.addGateway(cluster.clients),
  };
  const agents = [...cluster.servers, ...cluster.clients].map(({ process }) => process.pid);

  return async () => {
    const sample: Record<string, number> = {};
    const leader = (await cluster.leader()).process.pid;
    for (const [listed, { pid, url }] of Object.entries(gateways)) {
      const send = (
        requests: number,
        method: string,
        path: (n: number) => string,
        body = (_: number) => '',
      ) => {
        const request = (n: number) =>
          httpRequestBytes(method, url, `/v1/agent/${path(n)}`, Buffer.from(body(n)), token);
        return runHttpLoad({ url, connections: CONNECTIONS, requests, request });
      };
      const measured = async (name: string, ...load: Parameters<typeof send>) => {
        const roles = Object.entries({ cluster: [...agents, pid], leader: [leader] });
        const startUs = roles.map(([, pids]) => cpuUs(pids));
        await send(...load);
        await sleep(SETTLE_MS);
        for (const [i, [role, pids]] of roles.entries())
          sample[`${name}, listing ${listed}: ${role}`] = (cpuUs(pids) - (startUs[i] ?? 0)) / load[0];
      };
      const heartbeat = (n: number) => `check/pass/service:host-${n % INSTANCES}`;
      await measured('registration', INSTANCES, 'PUT', () => 'service/register', definition);
      await send(INSTANCES, 'PUT', heartbeat);
      await sleep(SETTLE_MS);
      await measured('heartbeat', 4 * INSTANCES, 'PUT', heartbeat);
      await measured(
        'deregistration',
        INSTANCES - LISTED,
        'PUT',
        (n) => `service/deregister/host-${LISTED + n}`,
      );
      await measured(`list of ${LISTED}`, 500, 'GET', () => 'services');
      await send(LISTED, 'PUT', (n) => `service/deregister/host-${n}`);
    }
    return sample;
  };
}

function definition(n: number): string {
  // Not the heartbeats' source, to which crash detection would connect.
  return JSON.stringify({ Name: `host-${n}`, Address: '192.0.2.1', Port: 9100, Check: { TTL: '1h' } });
}
