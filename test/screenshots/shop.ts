/** A fictional online shop: 25 services with 12 instances each on 30 hosts, as real HTTP servers. */

import { once } from 'node:events';
import { createServer, type Server } from 'node:http';

/** The names by team. */
const TEAMS = {
  money: 'payments orders ledger invoices tax',
  storefront: 'api cart catalog checkout reviews search thumbnails web',
  logistics: 'inventory labels returns shipping tracking',
  platform: 'accounts identity mail node-exporter push',
  data: 'recommendations reports',
};
export const SERVICES = Object.entries(TEAMS).flatMap(([team, names]) =>
  names.split(' ').map((name) => ({ name, team })),
);
const INSTANCES_PER_SERVICE = 12;
const HOSTS = 30;

/** One instance. Invariant: `status` is what its check reports after the next probe. */
export class Target {
  status: 'passing' | 'warning' | 'critical' = 'passing';
  readonly definition;
  readonly #server: Server;
  #response = { code: 200, body: 'ok' };

  constructor(service: number, n: number, subnet: string, Port: number) {
    const { name = '', team = '' } = SERVICES[service] ?? {};
    const host = (service * 7 + n) % HOSTS;
    const Address = `${subnet}.${11 + host}`;
    this.definition = {
      ID: `${name}-${n + 1}`,
      Name: name,
      Address,
      Port,
      Tags: ['http'],
      Meta: {
        team,
        version: `${2 + (service % 3)}.${(13 + service * 7) % 23}.${service % 5}`,
        zone: host < 12 ? 'eu-1a' : host < 17 ? 'eu-1c' : 'eu-1b',
        rack: `0${1 + (host % 5)}`,
      },
      // No probe times out on a busy machine.
      Check: { HTTP: `http://${Address}:${Port}/health`, Interval: '2s', Timeout: '2m' },
    };
    this.#server = createServer((_, response) =>
      response.writeHead(this.#response.code).end(this.#response.body),
    );
  }

  async start(): Promise<void> {
    await once(this.#server.listen(this.definition.Port, this.definition.Address), 'listening');
  }

  respond(code: number, body: string): void {
    this.#response = { code, body };
    if (this.#server.listening)
      this.status = code === 200 ? 'passing' : code === 429 ? 'warning' : 'critical';
  }

  stop(): void {
    this.status = 'critical';
    this.#server.close().closeAllConnections();
  }
}

/**
 * @param subnet the first three bytes of the hosts' addresses, all of which must be local
 * @param ports one per service
 */
export function createTargets(subnet: string, ports: readonly number[]): Target[] {
  return ports.flatMap((port, service) =>
    Array.from({ length: INSTANCES_PER_SERVICE }, (_, n) => new Target(service, n, subnet, port)),
  );
}
