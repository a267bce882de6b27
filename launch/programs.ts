/** The built programs, their ports, and requests that tolerate a process that is not listening yet. */

import { once } from 'node:events';
import { createServer } from 'node:net';
import { fileURLToPath } from 'node:url';
import { freePorts as takePorts } from '../shared/testing/ports.ts';
import { requestText } from '../shared/testing/request.ts';

export const AGENT_PROGRAM = fileURLToPath(new URL('../dist/node/main.js', import.meta.url));
export const GATEWAY_PROGRAM = fileURLToPath(new URL('../dist/gateway/server.js', import.meta.url));

/** Request timeout. A process paused with SIGSTOP never responds. */
export const REQUEST_TIMEOUT_MS = 20_000;

export interface AgentPorts {
  readonly http: number;
  readonly dns: number;
  readonly server: number;
  readonly serfLan: number;
  readonly serfWan: number;
}

/** Exits with an error message if one of the ports is in use, for example by an earlier instance. */
export async function requirePorts(ports: readonly number[]): Promise<void> {
  for (const port of ports) {
    const server = createServer().listen(port, '127.0.0.1');
    try {
      await once(server, 'listening');
    } catch {
      process.stderr.write(
        `Port ${port} is taken. Another Proconsul or Consul may be running (check http://127.0.0.1:8500/ui/). Stop it first.\n`,
      );
      process.exit(1);
    }
    server.close();
    await once(server, 'close');
  }
}

/** Flags that bind an agent to these ports. */
export function portFlags(ports: AgentPorts, address = '127.0.0.1'): string[] {
  return [
    `-bind=${address}`,
    `-http-port=${ports.http}`,
    `-dns-port=${ports.dns}`,
    `-server-port=${ports.server}`,
    `-serf-lan-port=${ports.serfLan}`,
    `-serf-wan-port=${ports.serfWan}`,
  ];
}

/** Free ports for `count` agents. */
export async function freePorts(count: number): Promise<(index: number) => AgentPorts> {
  const ports = await takePorts(count * 5);
  return (index) => {
    const [http = 0, dns = 0, server = 0, serfLan = 0, serfWan = 0] = ports.slice(index * 5, index * 5 + 5);
    return { http, dns, server, serfLan, serfWan };
  };
}

/** Returns undefined on any failure, including a status other than 200. */
export function fetchJson<T>(url: string): Promise<T | undefined> {
  const options = { headers: operatorHeaders(), signal: AbortSignal.timeout(REQUEST_TIMEOUT_MS) };
  // The process may not be listening yet.
  return requestText(url, options)
    .then((text) => JSON.parse(text) as T)
    .catch(() => undefined);
}

/** The credentials for a secured test cluster, from PROCONSUL_OPERATOR_TOKEN. */
export function operatorHeaders(): Record<string, string> {
  const token = process.env.PROCONSUL_OPERATOR_TOKEN;
  return token === undefined ? {} : { 'X-Consul-Token': token };
}
