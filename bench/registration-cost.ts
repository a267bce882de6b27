/**
 * The cluster's CPU time per registration with a TTL check, until the catalog has its first heartbeat. The cluster is that
 * of `gateway-cost.ts`. A cold batch is its first, and a warm batch follows `--services` registrations. Linux only.
 *
 * npm run bench:registration-cost -- [--baseline 0.4.0] [--services 7000] [--rounds 3]
 */

import { parseArgs } from 'node:util';
import { eventually } from '../shared/testing/eventually.ts';
import { baselineBuild, type ReleaseBuild } from '../test/releases.ts';
import { httpRequestBytes, runHttpLoad } from './http-load.ts';
import { cpuUs } from './process-usage.ts';
import { alternate, printRounds, type Sample } from './rounds.ts';
import { call, createToken, startAclCluster } from './targets-cluster.ts';

const CONNECTIONS = 64;
const BATCH = 7000;
/** Heartbeats follow their registrations in groups of this size. */
const GROUP = 1000;

const { values: flags } = parseArgs({
  options: {
    baseline: { type: 'string' },
    services: { type: 'string', default: String(BATCH) },
    rounds: { type: 'string', default: '3' },
  },
});
const services = Number(flags.services);
if (!(services >= BATCH && services % GROUP === 0))
  throw new Error(`--services must be a multiple of ${GROUP}, and at least ${BATCH}`);
const builds = new Map<string, ReleaseBuild | undefined>([['Proconsul', undefined]]);
if (flags.baseline !== undefined) builds.set(flags.baseline, baselineBuild(flags.baseline));

printRounds(
  `CPU time per registration in µs, warm after ${services} services`,
  await alternate(builds, Number(flags.rounds), measure),
);

async function measure(release: ReleaseBuild | undefined): Promise<Sample> {
  await using cleanup = new AsyncDisposableStack();
  const cluster = await startAclCluster(release, cleanup);
  const url = cluster.urls[0] as URL;
  const token = await createToken(cluster, 'owner', 'service_prefix "host-" { policy = "write" }');
  const leader = await cluster.leader();
  const roles = {
    cluster: cluster.pids,
    leader: [leader.process.pid],
    followers: cluster.servers.filter((each) => each !== leader).map((each) => each.process.pid),
    'client agents': cluster.clients.map((each) => each.process.pid),
    gateway: [cluster.gatewayPid],
  };
  const put = (path: string, body = '') => httpRequestBytes('PUT', url, path, Buffer.from(body), token);
  const send = (request: (n: number) => Buffer) =>
    runHttpLoad({ url, connections: CONNECTIONS, requests: GROUP, request });

  let count = 0;
  const registerUpTo = async (total: number): Promise<void> => {
    for (; count < total; count += GROUP) {
      await send((n) => put('/v1/agent/service/register', JSON.stringify(service(count + n))));
      await send((n) => put(`/v1/agent/check/pass/service:host-${count + n}`));
    }
    await eventually(
      async () => (await call<unknown[]>(cluster, 'health/state/critical')).length === 0,
      'all checks to pass',
    );
  };
  const batch = async (label: string): Promise<Sample> => {
    const meters = Object.entries(roles).map(([role, pids]) => ({ role, pids, startUs: cpuUs(pids) }));
    await registerUpTo(count + BATCH);
    return Object.fromEntries(
      meters.map(({ role, pids, startUs }) => [`${label}, ${role}`, (cpuUs(pids) - startUs) / BATCH]),
    );
  };

  const cold = await batch('cold');
  await registerUpTo(services);
  const warm = await batch('warm');
  const checks = await call<{ Type: string }[]>(cluster, 'health/state/passing');
  const listed = checks.filter(({ Type }) => Type === 'ttl').length;
  if (listed !== count) throw new Error(`the catalog lists ${listed} of ${count} passing checks`);
  return { ...cold, ...warm };
}

function service(n: number): object {
  return {
    Name: `host-${n}`,
    Tags: ['node-exporter'],
    // Not the heartbeats' source, to which crash detection would connect.
    Address: '192.0.2.1',
    Port: 9100,
    Meta: { rack: `rack-${n % 40}` },
    Check: { TTL: '1h' },
  };
}
