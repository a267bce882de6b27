/**
 * The load benchmark. Starts and populates a cluster (three servers, two clients, a gateway), then runs each
 * workload through a server, a client, the gateway and every `--peer NAME=URL`. Prints throughput and ratios
 * from the same run.
 *
 * npm run bench -- [--seconds 3] [--connections 64] [--peer consul=http://127.0.0.1:9500,9600] [--only
 * kv-get]
 * npm run bench -- --consumers [--minutes 5] [--only agent-dns]    (see consumers.ts)
 */

import { parseArgs } from 'node:util';
import { startCluster } from '../launch/local-cluster.ts';
import { compareCounting } from './consumers.ts';
import { compare, fill, parsePeer, TABLE_HEAD, type Target, tableRow, WORKLOADS } from './workloads.ts';

const { values: flags } = parseArgs({
  options: {
    seconds: { type: 'string', default: '3' },
    connections: { type: 'string', default: '64' },
    peer: { type: 'string', multiple: true, default: [] },
    minutes: { type: 'string', default: '5' },
    consumers: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true, default: [] },
  },
});
const options = { connections: Number(flags.connections), durationMs: Number(flags.seconds) * 1000 };

if (flags.consumers) {
  await compareCounting(flags.only, Number(flags.minutes));
  process.exit();
}

const pool = await startCluster({ servers: 3, clients: 2 });
try {
  const targets = await chooseTargets();
  const [first] = targets;
  for (const target of targets)
    if (target === first || target.name.startsWith('peer:')) await fill(target.url);
  // Let the writes replicate to the followers.
  await new Promise((resolve) => setTimeout(resolve, 1000));
  console.log(
    `pool: 3 durable servers, 2 clients, gateway; ${options.connections} connections, ${flags.seconds} s each\n`,
  );
  console.log(tableRow(TABLE_HEAD));
  for (const workload of WORKLOADS) {
    if (flags.only.length === 0 || flags.only.includes(workload.name))
      await compare(workload, targets, options);
  }
} finally {
  await pool.stop();
}

/** The leader, a client, the gateway, then the peers. */
async function chooseTargets(): Promise<Target[]> {
  const server = await pool.leader();
  const [client] = pool.clients;
  if (client === undefined) throw new Error('the pool is incomplete');
  return [
    { name: 'server', url: new URL(server.url), dnsPort: server.ports.dns },
    { name: 'client', url: new URL(client.url), dnsPort: client.ports.dns },
    { name: 'gateway', url: new URL(pool.firstGateway.url) },
    ...flags.peer.map(parsePeer),
  ];
}
