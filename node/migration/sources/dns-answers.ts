/** Fetches an agent's complete DNS answers, sorted for comparison. */

import { lookup } from 'node:dns/promises';
import { networkInterfaces } from 'node:os';
import { inParallel } from '../../../shared/async/in-parallel.ts';
import { decodeMessage, encodeQuery } from '../../../shared/dns/message.ts';
import { nameFromText } from '../../../shared/dns/name.ts';
import { presentData } from '../../../shared/dns/presentation.ts';
import { recordTypeName, TYPE_A, TYPE_AAAA, TYPE_SRV } from '../../../shared/dns/record-types.ts';
import { realEnv } from '../../../shared/env.ts';
import { joinHostPort } from '../../../shared/formats/go-errors.ts';
import { silentLogger } from '../../../shared/log.ts';
import { createRecursor } from '../../../shared/node/dns/recursor.ts';
import { type ApiClient, PARALLEL_REQUESTS } from '../../cli-runtime/api-client.ts';
import type { CliIo } from '../../cli-runtime/io.ts';
import type { Fields } from './contents.ts';

const TYPES = [TYPE_A, TYPE_AAAA, TYPE_SRV];
const TIMEOUT_MS = 5000;

interface DnsServer {
  readonly domain: string;
  /** `host:port` */
  readonly server: string;
}

/**
 * Returns the answers by service and record type. Uses TCP because UDP answers are a random subset of the
 * instances.
 *
 * @throws Error if the server does not respond
 */
export async function dnsAnswers(
  { domain, server }: DnsServer,
  services: readonly string[],
  io: CliIo,
): Promise<ReadonlyMap<string, string>> {
  const recursor = createRecursor({ env: { clock: io.clock, random: realEnv.random }, log: silentLogger });
  const questions = services.flatMap((service) => TYPES.map((type) => ({ service, type })));
  const answers = await inParallel(questions, PARALLEL_REQUESTS, async ({ service, type }) => {
    const name = nameFromText(`${service}.service.${domain}`);
    // Some service names are valid in the API but not in DNS.
    if (name === undefined) return undefined;
    const reply = await recursor.exchange(server, encodeQuery({ id: 1, name, type }), 'tcp', TIMEOUT_MS);
    const { answers: records, flags } = decodeMessage(reply);
    const formatted = records.map((record) => `${recordTypeName(record.type)} ${presentData(record)}`).sort();
    return [
      `${service} ${recordTypeName(type)}`,
      [`status ${flags & 0xf}`, ...formatted].join(', '),
    ] as const;
  });
  return new Map(answers.filter((answer) => answer !== undefined));
}

/**
 * Finds the agent's DNS listener. A wildcard listener is reached at the agent's advertised address, because
 * `httpAt` may be a gateway or a tunnel.
 *
 * @returns undefined if the listener's address is loopback and the agent is on another machine
 * @throws Error if the agent has no DNS listener
 */
export async function dnsServerOf(client: ApiClient, httpAt: string): Promise<DnsServer | undefined> {
  type Self = { readonly DebugConfig: Fields; readonly Member: { readonly Addr: string } };
  const { DebugConfig, Member } = await client.get<Self>('/v1/agent/self');
  const listens = (DebugConfig.DNSAddrs as readonly string[] | null) ?? [];
  const candidates = listens
    .filter((address) => address.startsWith('tcp://'))
    .map((address) => {
      // `URL` fully parses only a few schemes, so parse the address as HTTP.
      const { hostname, port } = new URL(address.replace('tcp:', 'http:'));
      const isWildcard = hostname === '0.0.0.0' || hostname === '[::]';
      return { host: isWildcard ? Member.Addr : unbracketed(hostname), port: Number(port || 80) };
    });
  const found = candidates.find(({ host }) => !isLoopback(host)) ?? candidates[0];
  if (found === undefined) throw new Error(`the agent at ${httpAt} has no DNS listener`);
  if (isLoopback(found.host) && !(isThisMachine(Member.Addr) && (await isLocalAddress(httpAt))))
    return undefined;
  const domain = String(DebugConfig.DNSDomain).replace(/^\.|\.$/g, '');
  return { domain, server: joinHostPort(found.host, found.port) };
}

async function isLocalAddress(httpAt: string): Promise<boolean> {
  if (httpAt.startsWith('unix://')) return true;
  const { hostname } = new URL(httpAt.includes('://') ? httpAt : `http://${httpAt}`);
  return isThisMachine((await lookup(unbracketed(hostname))).address);
}

function isThisMachine(ip: string): boolean {
  const own = Object.values(networkInterfaces()).flatMap((addresses = []) => addresses);
  return isLoopback(ip) || own.some(({ address }) => address === ip);
}

const isLoopback = (ip: string) => ip.startsWith('127.') || ip === '::1';
const unbracketed = (host: string) => host.replace(/^\[|\]$/g, '');
