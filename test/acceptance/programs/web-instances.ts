/** Instances of the service `web` on loopback addresses, each of which responds with its own address. */

import { createServer } from 'node:http';
import type { HealthEntry } from '../../../shared/model/catalog.ts';
import type { Scenario } from './scenario.ts';

export const PORT = 9000;

export const addressOf = (n: number): string => `127.0.1.${n}`;

/** The addresses of the instances `first` to `last`, sorted as text. */
export function addresses(first: number, last: number): string[] {
  return Array.from({ length: last - first + 1 }, (_, i) => addressOf(first + i)).sort();
}

/** Registers instances 1 to `count` through the gateway, and waits until they pass their checks. */
export async function startInstances(scenario: Scenario, count: number): Promise<void> {
  createServer((request, response) => response.end(request.socket.localAddress)).listen(PORT, '0.0.0.0');
  for (let n = 1; n <= count; n++) await register(scenario, n);
  await scenario.until(
    async () => (await scenario.api<HealthEntry[]>('health/service/web?passing')).length === count,
  );
}

export async function register({ api }: Scenario, n: number): Promise<void> {
  const Address = addressOf(n);
  const Check = { HTTP: `http://${Address}:${PORT}/`, Interval: '3s', Timeout: '60s' };
  await api('agent/service/register', { ID: `web${n}`, Name: 'web', Address, Port: PORT, Check });
}
