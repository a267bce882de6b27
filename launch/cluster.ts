/** `npm run cluster`: runs three servers, two clients and a gateway locally until Ctrl-C. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { blockPorts, type LocalPool, requirePorts, startPool, waitUntilReady } from './pool.ts';
import { whenInterrupted } from './process.ts';

const BASE_PORT = 8500;
const GATEWAY_PORT = 8500;
const DNS_PORT = 8600;

const [argument, ...others] = process.argv.slice(2);
const [, given] = /^--?data-dir=(.+)$/.exec(argument ?? '') ?? [];
if (others.length > 0 || (argument !== undefined && given === undefined)) {
  print('Usage: npm run cluster [-- -data-dir=DIRECTORY]\n');
  process.exit(1);
}
const portsOf = blockPorts(BASE_PORT);
await requirePorts([GATEWAY_PORT, portsOf(0).http, DNS_PORT]);
let isStopping = false;
whenInterrupted(() => void stop(0));
const dataRoot = given ?? mkdtempSync(join(tmpdir(), 'proconsul-'));
print(`Starting 3 servers, 2 clients and a gateway; data in ${dataRoot}\n`);

const pool = startPool({
  servers: 3,
  clients: 2,
  dataRoot,
  portsOf,
  gatewayPort: GATEWAY_PORT,
  gatewayEnv: { GATEWAY_LOCAL_ONLY: 'true', GATEWAY_DNS_LISTEN: `127.0.0.1:${DNS_PORT}` },
});
try {
  await waitUntilReady(pool);
  print(`${table(pool)}\n${hints(pool)}`);
} catch (error) {
  if (!isStopping) print(`${error instanceof Error ? error.message : String(error)}\n`);
  await stop(1);
}

async function stop(code: number): Promise<void> {
  if (isStopping) return;
  isStopping = true;
  print('\nStopping…\n');
  await pool.stop();
  if (given === undefined) rmSync(dataRoot, { recursive: true, force: true });
  print('All processes have exited.\n');
  process.exit(code);
}

function table({ agents, gateway }: LocalPool): string {
  const rows = agents.map(({ name, role, ports, process: { pid } }) => [
    name,
    role,
    `127.0.0.1:${ports.http}`,
    `127.0.0.1:${ports.dns}`,
    role === 'server' ? `127.0.0.1:${ports.server}` : '-',
    `127.0.0.1:${ports.serfLan}`,
    String(pid),
  ]);
  if (gateway !== undefined) {
    rows.push([
      'gateway',
      'gateway',
      `127.0.0.1:${gateway.port}`,
      `127.0.0.1:${DNS_PORT}`,
      '-',
      '-',
      String(gateway.process.pid),
    ]);
  }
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

function hints({ gateway }: LocalPool): string {
  return `
Try:
  curl ${gateway?.url}/v1/catalog/nodes?pretty
  curl -X PUT --data '{"Name":"web","Port":80}' ${gateway?.url}/v1/agent/service/register
  dig @127.0.0.1 -p ${DNS_PORT} web.service.consul SRV
  npx proconsul members

Ctrl-C stops everything.
`;
}

function print(text: string): void {
  process.stdout.write(text);
}
