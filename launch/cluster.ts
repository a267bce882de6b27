/** `npm run cluster`: runs three servers, two clients and a gateway locally until Ctrl-C. */

import { LocalCluster } from './local-cluster.ts';
import { LOOPBACK } from './member.ts';
import { whenInterrupted } from './process.ts';
import { type AgentPorts, requirePorts } from './programs.ts';
import { recommendedServerFlags, recommendedVariables } from './recommended.ts';

const BASE_PORT = 8500;
const GATEWAY_PORT = 8500;
const DNS_PORT = 8600;
const TEMPORARY = 'The data is temporary; to keep it, start with: npm run cluster -- -data-dir=./data';

const [argument, ...others] = process.argv.slice(2);
const [, given] = /^--?data-dir=(.+)$/.exec(argument ?? '') ?? [];
if (others.length > 0 || (argument !== undefined && given === undefined)) {
  print('Usage: npm run cluster [-- -data-dir=DIRECTORY]\n');
  process.exit(1);
}
await requirePorts([GATEWAY_PORT, portsOf(0).http, DNS_PORT]);
whenInterrupted(() => void stop(0));
const cluster = new LocalCluster({
  folder: given,
  network: (index) => ({ address: LOOPBACK, ports: portsOf(index) }),
});
print(`Starting 3 servers, 2 clients and a gateway; data in ${cluster.folder}\n`);

const installation = { servers: 3, dataDir: cluster.folder, isLocal: true };
const gatewayEnv = {
  ...recommendedVariables(installation),
  GATEWAY_LISTEN: `127.0.0.1:${GATEWAY_PORT}`,
  GATEWAY_DNS_LISTEN: `127.0.0.1:${DNS_PORT}`,
};
try {
  await cluster.add({
    servers: installation.servers,
    clients: 2,
    gatewayEnv,
    flagsOf: (name) => (name.startsWith('server') ? recommendedServerFlags(installation) : []),
  });
  await cluster.start();
  print(`${table(cluster)}\n${hints(cluster.firstGateway.url)}`);
} catch (error) {
  if (!cluster.isStopped) {
    cluster.printLogs();
    print(`${error instanceof Error ? error.message : String(error)}\n`);
  }
  await stop(1);
}

/** Ports in blocks of ten: 8501, 8511, … for HTTP and so on. */
function portsOf(index: number): AgentPorts {
  const at = BASE_PORT + index * 10;
  return { http: at + 1, dns: at + 2, server: at + 3, serfLan: at + 4, serfWan: at + 5 };
}

async function stop(code: number): Promise<void> {
  if (cluster.isStopped) return;
  print('\nStopping…\n');
  await cluster.stop();
  print('All processes have exited.\n');
  process.exit(code);
}

function table({ agents, firstGateway }: LocalCluster): string {
  const rows = agents.map(({ name, role, ports, process: { pid } }) => [
    name,
    role,
    `127.0.0.1:${ports.http}`,
    `127.0.0.1:${ports.dns}`,
    role === 'server' ? `127.0.0.1:${ports.server}` : '-',
    `127.0.0.1:${ports.serfLan}`,
    String(pid),
  ]);
  const [http, dns] = [`127.0.0.1:${GATEWAY_PORT}`, `127.0.0.1:${DNS_PORT}`];
  rows.push(['gateway', 'gateway', http, dns, '-', '-', String(firstGateway.process.pid)]);
  const all = [['NAME', 'ROLE', 'HTTP', 'DNS', 'RPC', 'GOSSIP', 'PID'], ...rows];
  const widths = all[0]?.map((_, i) => Math.max(...all.map((row) => row[i]?.length ?? 0))) ?? [];
  return all
    .map((row) =>
      row
        .map((cell, i) => cell.padEnd(widths[i] ?? 0))
        .join('  ')
        .trimEnd(),
    )
    .join('\n');
}

function hints(url: string): string {
  return `
Web UI: ${url}/ui/

Try:
  curl ${url}/v1/catalog/nodes?pretty
  curl -X PUT --data '{"Name":"web","Port":80}' ${url}/v1/agent/service/register
  dig @127.0.0.1 -p ${DNS_PORT} web.service.consul SRV
  npx proconsul members

Ctrl-C stops everything.${given === undefined ? ` ${TEMPORARY}` : ''}
`;
}

function print(text: string): void {
  process.stdout.write(text);
}
