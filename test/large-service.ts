/** One service with an instance on every host, for tests and benchmarks. */

import dgram from 'node:dgram';
import { once } from 'node:events';
import { inParallel } from '../shared/async/in-parallel.ts';
import { type DnsMessage, decodeMessage, encodeQuery } from '../shared/dns/message.ts';
import { nameFromText } from '../shared/dns/name.ts';

export const SERVICE = 'node-exporter';
/** Every instance has this tag, and every other one `EVEN_TAG`. */
export const TAG = 'metrics';
export const EVEN_TAG = 'even';

/** Sends a PUT with a JSON body. @param path relative to `/v1/` */
export type Put = (path: string, body: unknown) => Promise<unknown>;

/** Consul 1.8 accepts 64 operations in a transaction. */
const HOSTS_PER_TRANSACTION = 21;

export const addressOf = (host: number): string => `10.${host >> 16}.${(host >> 8) & 255}.${host & 255}`;
export const nodeOf = (host: number): string => `host-${host}`;

/** Registers each instance on its own node, with one passing check. An entry of a health response has about 1.3 kB. */
export async function registerHosts(put: Put, count: number): Promise<void> {
  const batches = Map.groupBy(Array(count).keys(), (host) => Math.floor(host / HOSTS_PER_TRANSACTION));
  await inParallel([...batches.values()], 4, (hosts) => put('txn', hosts.flatMap(operationsOf)));
}

export function setStatus(put: Put, host: number, status: 'passing' | 'warning' | 'critical') {
  return put('txn', [checkOperation(host, status)]);
}

/** Sends one UDP query with `dig`'s payload size. */
export async function lookUp(
  port: number,
  text: string,
  type: number,
  signal?: AbortSignal,
): Promise<DnsMessage & { readonly tookMs: number }> {
  const name = nameFromText(text);
  if (name === undefined) throw new Error(`${text} is not a valid name`);
  const query = encodeQuery({ id: 1, name, type, edns: { udpSize: 1232 } });
  await using socket = dgram.createSocket('udp4');
  socket.connect(port, '127.0.0.1');
  await once(socket, 'connect');
  const startMs = performance.now();
  socket.send(query);
  const [reply] = await once(socket, 'message', signal && { signal });
  return { tookMs: performance.now() - startMs, ...decodeMessage(reply) };
}

function operationsOf(host: number): object[] {
  const [Node, Address] = [nodeOf(host), addressOf(host)];
  const TaggedAddresses = { lan: Address, lan_ipv4: Address, wan: Address, wan_ipv4: Address };
  const Service = {
    ID: SERVICE,
    Service: SERVICE,
    Tags: host % 2 === 0 ? [TAG, EVEN_TAG] : [TAG],
    Port: 9100,
    Meta: { version: '1.8.2', team: `team-${host % 12}` },
  };
  return [
    { Node: { Verb: 'set', Node: { Node, Address, TaggedAddresses, Meta: { rack: `rack-${host % 40}` } } } },
    { Service: { Verb: 'set', Node, Service } },
    checkOperation(host, 'passing'),
  ];
}

function checkOperation(host: number, Status: string): object {
  const Check = {
    Node: nodeOf(host),
    CheckID: `service:${SERVICE}`,
    Name: `Service '${SERVICE}' check`,
    ServiceID: SERVICE,
    Status,
    Output: `HTTP GET http://${addressOf(host)}:9100/: 200 OK Output: ${'<p>Node Exporter</p> '.repeat(6)}`,
  };
  return { Check: { Verb: 'set', Check } };
}
