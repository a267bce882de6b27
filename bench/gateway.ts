/**
 * Compares the gateway with nginx in front of the same cluster of three durable servers and two client
 * agents. nginx (stream module, round robin over the client agents) is skipped if it is not installed.
 * `--peer` adds other endpoints. Linux only.
 *
 * npm run bench:gateway -- [--part requests] [--only kv-get] [--seconds 3] [--rounds 3] [--connections 64]
 * [--watchers 5000] [--failures 3] [--peer consul=http://127.0.0.1:9500] [--gateway-env NAME=VALUE]
 *       [--baseline 0.2.0]
 *
 * `--baseline` runs the gateway of an earlier release in front of the same pool, instead of nginx.
 *
 * Parts: `requests`, `watchers`, `killed` (SIGKILL to the leader during writes) and `hung` (SIGSTOP). The
 * gateway and this process each need one file descriptor per watcher (`ulimit -n`), and nginx needs two.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { freePorts, operatorHeaders, startPool, waitUntilReady } from '../launch/pool.ts';
import { eventually } from '../shared/testing/eventually.ts';
import { startTestGateway, type TestGateway } from '../test/e2e/gateway-process.ts';
import { baselineBuild } from '../test/releases.ts';
import { type FrontEnd, measureFailover, measureRequests, measureWatchers } from './gateway-parts.ts';
import { isNginxInstalled, type Nginx, startNginx } from './nginx.ts';
import { childrenOf } from './process-usage.ts';
import { fill, parsePeer } from './workloads.ts';

const PARTS = ['requests', 'watchers', 'killed', 'hung'];
const WRITERS = 8;
const WRITE_TIMEOUT_MS = 5000;

const { values: flags } = parseArgs({
  options: {
    part: { type: 'string', multiple: true, default: [] },
    only: { type: 'string', multiple: true, default: [] },
    seconds: { type: 'string', default: '3' },
    rounds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '64' },
    watchers: { type: 'string', default: '5000' },
    failures: { type: 'string', default: '3' },
    baseline: { type: 'string' },
    peer: { type: 'string', multiple: true, default: [] },
    'gateway-env': { type: 'string', multiple: true, default: [] },
  },
});
const parts = flags.part.length === 0 ? PARTS : flags.part;
const unknown = parts.find((part) => !PARTS.includes(part));
if (unknown !== undefined) throw new Error(`unknown part ${unknown}; expected one of ${PARTS.join(', ')}`);
const watchers = Number(flags.watchers);
const progress = (line: string) => console.error(`  … ${line}`);

const baselineProgram = flags.baseline === undefined ? undefined : baselineBuild(flags.baseline).gateway;
const dataRoot = mkdtempSync(join(tmpdir(), 'proconsul-bench-gateway-'));
const portsOf = await freePorts(7);
const gatewayEnv = Object.fromEntries(flags['gateway-env'].map((pair) => pair.split(/=(.*)/s).slice(0, 2)));
progress('starting 3 servers, 2 clients and the gateway');
const pool = startPool({
  servers: 3,
  clients: 2,
  dataRoot,
  portsOf,
  gatewayPort: portsOf(5).http,
  // Behind a TCP balancer each watcher is a connection at an agent, all from one address.
  extraAgentArgs: ['-hcl', `limits { http_max_conns_per_client = ${watchers + 1000} }`],
  gatewayEnv,
});
let nginx: Nginx | undefined;
let baseline: TestGateway | undefined;
try {
  await waitUntilReady(pool);
  if (pool.gateway === undefined) throw new Error('the pool has no gateway');
  const fronts = [gatewayFront('gateway', pool.gateway)];
  if (baselineProgram === undefined) {
    nginx = await startNginxIfInstalled();
    if (nginx !== undefined) fronts.push(nginxFront(nginx));
  } else {
    baseline = await startTestGateway(
      pool.agents.map(({ url }) => url).join(','),
      gatewayEnv,
      baselineProgram,
    );
    // `waitUntilReady` needs a metric that 0.1.0 lacks.
    const { url } = baseline;
    await eventually(async () => {
      const metrics = await (await fetch(`${url}/metrics`, { headers: operatorHeaders() })).text();
      return metrics.includes(`proconsul_gateway_pool_nodes{state="usable"} ${pool.agents.length}\n`);
    }, 'the baseline gateway to discover all agents');
    fronts.push(gatewayFront(`${flags.baseline}`, baseline));
  }
  const peers = flags.peer
    .map(parsePeer)
    .map(({ name, url }) => ({ name, url, pids: () => [], isOurs: false }));
  const [first] = fronts;
  for (const front of [first, ...peers]) {
    if (front === undefined) continue;
    progress(`writing the test data through ${front.name}`);
    await fill(front.url);
  }
  const requests = {
    only: flags.only,
    connections: Number(flags.connections),
    seconds: Number(flags.seconds),
    rounds: Number(flags.rounds),
  };
  const failover = {
    writers: WRITERS,
    timeoutMs: WRITE_TIMEOUT_MS,
    failures: Number(flags.failures),
    progress,
  };
  if (parts.includes('requests')) await measureRequests([...fronts, ...peers], requests);
  if (parts.includes('watchers'))
    await measureWatchers([...fronts, ...peers], pool, { watchers, rounds: requests.rounds, progress });
  // Peers are excluded, because only the local cluster's leader can be made to fail.
  if (parts.includes('killed')) await measureFailover('killed', fronts, pool, failover);
  if (parts.includes('hung')) await measureFailover('hung', fronts, pool, failover);
} finally {
  await nginx?.stop();
  await baseline?.process.stop('SIGTERM');
  await pool.stop();
  rmSync(dataRoot, { recursive: true, force: true });
}

async function startNginxIfInstalled(): Promise<Nginx | undefined> {
  if (!isNginxInstalled()) {
    progress('skipping nginx, which is not installed (set NGINX to its path)');
    return undefined;
  }
  return startNginx({
    port: portsOf(6).http,
    upstreamPorts: pool.agents.filter(({ role }) => role === 'client').map(({ ports }) => ports.http),
    folder: join(dataRoot, 'nginx'),
    maxClients: watchers,
  });
}

function gatewayFront(name: string, gateway: TestGateway): FrontEnd {
  return {
    name,
    url: new URL(gateway.url),
    pids: () => [gateway.process.pid, ...childrenOf(gateway.process.pid)],
    isOurs: true,
  };
}

function nginxFront({ url, pids }: Nginx): FrontEnd {
  return { name: 'nginx', url, pids, isOurs: true };
}
