/** The clients of the outage scenario. Each call returns 'ok', or what was wrong with the response. */

import { NODATA, NOTFOUND, Resolver } from 'node:dns/promises';
import { once } from 'node:events';
import { connect } from 'node:net';
import { buildQuery, plainAnswer } from '../../../shared/dns/testing/fake-catalog.ts';
import { FrameReader, framePrefix } from '../../../shared/node/dns/tcp-frames.ts';
import { deadline } from '../../timing.ts';
import { DNS_PORT, GATEWAY_URL } from './installation.ts';

export interface Service {
  readonly name: string;
  readonly address: string;
}

/** The longest that common resolvers wait. */
const DNS_TIMEOUT_MS = 5000;
/** Longer than the gateway's retry deadline. */
const HTTP_TIMEOUT_MS = 40_000;

export function send(
  method: string,
  path: string,
  token: string,
  body?: unknown,
  headers = {},
): Promise<Response> {
  return fetch(GATEWAY_URL + path, {
    method,
    headers: { 'X-Consul-Token': token, ...headers },
    body: body === undefined ? null : JSON.stringify(body),
    signal: deadline(HTTP_TIMEOUT_MS),
  });
}

/** Requires status 200, and a body that contains all of `expected`. */
export async function outcomeOf(pending: Promise<Response>, ...expected: readonly string[]): Promise<string> {
  const response = await pending;
  const text = await response.text();
  if (response.status !== 200) return `${response.status} ${text.slice(0, 80)}`;
  return expected.every((part) => text.includes(part)) ? 'ok' : 'incomplete response';
}

export async function lookUpOverUdp({ name, address }: Service): Promise<string> {
  const found = await resolveOverUdp(`${name}.service.consul`, `127.0.0.1:${DNS_PORT}`);
  return found.join() === address ? 'ok' : 'wrong answer';
}

/** Like `resolveOverUdp`, but returns no address for a name that has none. */
export function addressesOverUdp(name: string, server: string): Promise<string[]> {
  return resolveOverUdp(name, server).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== NOTFOUND && error.code !== NODATA) throw error;
    return [];
  });
}

export async function lookUpOverTcp(service: Service): Promise<string> {
  const query = queryFor(service);
  const socket = connect(DNS_PORT, '127.0.0.1');
  const signal = deadline(DNS_TIMEOUT_MS);
  const frames = new FrameReader();
  socket.on('data', (chunk: Buffer) => frames.push(chunk));
  try {
    socket.write(Buffer.concat([framePrefix(query.length), query]));
    for (;;) {
      await once(socket, 'data', { signal });
      const reply = frames.next();
      if (reply !== undefined) return verdictOn(reply, service);
    }
  } finally {
    socket.destroy();
  }
}

export async function lookUpOverHttp(service: Service, token: string): Promise<string> {
  const response = await fetch(`${GATEWAY_URL}/dns-query`, {
    method: 'POST',
    headers: { 'Content-Type': 'application/dns-message', 'X-Consul-Token': token },
    body: Buffer.from(queryFor(service)),
    signal: deadline(DNS_TIMEOUT_MS),
  });
  return response.ok ? verdictOn(await response.bytes(), service) : `status ${response.status}`;
}

function resolveOverUdp(name: string, server: string): Promise<string[]> {
  // A new resolver has no cache.
  const resolver = new Resolver({ timeout: DNS_TIMEOUT_MS, tries: 1 });
  resolver.setServers([server]);
  return resolver.resolve4(name);
}

function queryFor({ name }: Service): Uint8Array {
  return buildQuery(`${name}.service.consul`, 'A');
}

function verdictOn(reply: Uint8Array, { address }: Service): string {
  const { rcode, answers } = plainAnswer(reply);
  if (rcode !== 'NOERROR') return rcode;
  return answers.length === 1 && answers.join().endsWith(` ${address}`) ? 'ok' : 'wrong answer';
}
