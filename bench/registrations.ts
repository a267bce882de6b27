/**
 * Bulk registration: services with an HTTP check each, sent through the gateway of a cluster that has just
 * started. Linux only.
 *
 * npm run bench:registrations -- [--baseline 0.3.0] [--mode open] [--services 7000] [--connections 16] [--rounds 3]
 */

import { once } from 'node:events';
import { createServer } from 'node:http';
import { parseArgs } from 'node:util';
import { freePorts } from '../shared/testing/ports.ts';
import { baselineBuild, type ReleaseBuild } from '../test/releases.ts';
import { httpRequestBytes, runHttpLoad } from './http-load.ts';
import { cpuUs } from './process-usage.ts';
import { alternate, printRounds, type Sample } from './rounds.ts';
import { call, createToken, startTargetsCluster } from './targets-cluster.ts';

const { values: flags } = parseArgs({
  options: {
    baseline: { type: 'string' },
    mode: { type: 'string', default: 'open' },
    services: { type: 'string', default: '7000' },
    connections: { type: 'string', default: '16' },
    rounds: { type: 'string', default: '3' },
  },
});
if (flags.mode !== 'open' && flags.mode !== 'secured') throw new Error('--mode must be open or secured');
const services = Number(flags.services);
const connections = Number(flags.connections);
const builds = new Map<string, ReleaseBuild | undefined>([['Proconsul', undefined]]);
if (flags.baseline !== undefined) builds.set(flags.baseline, baselineBuild(flags.baseline));

printRounds(
  `${services} registrations on ${connections} connections, ${flags.mode}`,
  await alternate(builds, Number(flags.rounds), measure),
);

async function measure(release: ReleaseBuild | undefined): Promise<Sample> {
  await using cleanup = new AsyncDisposableStack();
  const isSecured = flags.mode === 'secured';
  const options = { consul: undefined, release, isSecured, maxConnections: 1000 };
  const cluster = await startTargetsCluster(options, cleanup);
  const token = isSecured
    ? await createToken(cluster, 'bench', 'service_prefix "" { policy = "write" }')
    : '';
  const [port = 0] = await freePorts(1);
  const target = createServer((_, response) => response.end('ok\n')).listen(port, '127.0.0.1');
  cleanup.defer(() => target.close().closeAllConnections());
  await once(target, 'listening');

  const url = cluster.urls[0] as URL;
  const request = (n: number) => {
    const service = {
      Name: `host-${n}`,
      Tags: ['node-exporter'],
      Address: '127.0.0.1',
      Port: port,
      Meta: { rack: `rack-${n % 40}` },
      Check: { HTTP: `http://127.0.0.1:${port}/`, Interval: '15s' },
    };
    return httpRequestBytes(
      'PUT',
      url,
      '/v1/agent/service/register',
      Buffer.from(JSON.stringify(service)),
      token,
    );
  };
  const startUs = cpuUs(cluster.pids);
  const { perSecond, p99 } = await runHttpLoad({ url, connections, requests: services, request });
  const cpuMs = (cpuUs(cluster.pids) - startUs) / 1000;

  const names = Object.keys(await call<object>(cluster, 'catalog/services'));
  const listed = names.filter((name) => name.startsWith('host-')).length;
  if (listed !== services) throw new Error(`the catalog lists ${listed} of ${services} services`);
  return {
    'registrations per second': perSecond,
    'p99 latency, ms': p99,
    'CPU per registration, ms': cpuMs / services,
  };
}
