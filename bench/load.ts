/** The load benchmark, `npm run bench`. */

import { parseArgs } from 'node:util';
import { startCluster } from '../launch/local-cluster.ts';
import { messageOf } from '../shared/errors.ts';
import { freePorts } from '../shared/testing/ports.ts';
import { compareCounting } from './consumers.ts';
import { compare, fill, parsePeer, TABLE_HEAD, type Target, tableRow, WORKLOADS } from './workloads.ts';

const USAGE = `Usage: npm run bench -- [options]

Starts a temporary cluster, and runs each workload through a server, a client agent and the gateway.

  --seconds N                 Time per workload and target. Default: 3
  --connections N             Concurrent requests. Default: 64
  --only NAME                 One of ${WORKLOADS.map(({ name }) => name).join(', ')}. Repeatable
  --peer NAME=URL[,DNSPORT]   Also fills and measures this agent, such as a Consul. Repeatable
  --consumers [--minutes N]   Measures the cost of counting lookups instead`;

const flags = readFlags();
const options = { connections: Number(flags.connections), durationMs: Number(flags.seconds) * 1000 };

if (flags.consumers) {
  await compareCounting(flags.only, Number(flags.minutes));
  process.exit();
}

const [dnsPort = 0] = await freePorts(1);
const pool = await startCluster({
  servers: 3,
  clients: 2,
  gatewayEnv: { GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}` },
});
try {
  const targets = await chooseTargets();
  const [first] = targets;
  for (const target of targets)
    if (target === first || target.name.startsWith('peer:')) await fill(target.url);
  // Let the writes replicate to the followers.
  await new Promise((resolve) => setTimeout(resolve, 1000));
  console.log(
    `pool: 3 durable servers, 2 clients, gateway; ${options.connections} connections, ${flags.seconds} s each`,
  );
  console.log(
    'Targets take short turns. Each figure is the median of its turns, and the ratio compares the rates.\n',
  );
  console.log(tableRow(TABLE_HEAD));
  for (const workload of WORKLOADS) {
    if (flags.only.length === 0 || flags.only.includes(workload.name))
      await compare(workload, targets, options);
  }
} finally {
  await pool.stop();
}

/** Exits after `--help` or an invalid option. */
function readFlags() {
  try {
    const { values } = parseArgs({
      options: {
        help: { type: 'boolean', short: 'h' },
        seconds: { type: 'string', default: '3' },
        connections: { type: 'string', default: '64' },
        peer: { type: 'string', multiple: true, default: [] },
        minutes: { type: 'string', default: '5' },
        consumers: { type: 'boolean', default: false },
        only: { type: 'string', multiple: true, default: [] },
      },
    });
    for (const name of ['seconds', 'connections', 'minutes'] as const)
      if (!(Number(values[name]) > 0)) throw new Error(`--${name} must be a positive number`);
    const unknown = values.only.find((only) => !WORKLOADS.some(({ name }) => name === only));
    if (unknown !== undefined && !values.consumers) throw new Error(`Unknown workload '${unknown}'`);
    if (!values.help) return values;
    console.log(USAGE);
    process.exit(0);
  } catch (error) {
    console.error(`${messageOf(error)}\n\n${USAGE}`);
    process.exit(1);
  }
}

/** The leader, a client, the gateway, then the peers. */
async function chooseTargets(): Promise<Target[]> {
  const server = await pool.leader();
  const [client] = pool.clients;
  if (client === undefined) throw new Error('the pool is incomplete');
  return [
    { name: 'server', url: new URL(server.url), dnsPort: server.ports.dns },
    { name: 'client', url: new URL(client.url), dnsPort: client.ports.dns },
    { name: 'gateway', url: new URL(pool.firstGateway.url), dnsPort },
    ...flags.peer.map(parsePeer),
  ];
}
