/** Queries upstream servers to forward out-of-zone questions and to resolve CNAME targets. */

import { type Env, randomInt, shuffle } from '../env.ts';
import type { Logger } from '../log.ts';
import type { DnsConfig } from './config.ts';
import {
  type DnsMessage,
  decodeMessage,
  encodeQuery,
  FLAG_QR,
  FLAG_TC,
  HEADER_BYTES,
  type ResourceRecord,
} from './message.ts';
import type { Name } from './name.ts';
import { RCODE_NOERROR, RCODE_NXDOMAIN, TYPE_A, TYPE_AAAA } from './record-types.ts';

/** Sends one query to one upstream server. Implementations limit the number of concurrent queries. */
export interface Recursor {
  /**
   * @param server `ip[:port]` as configured, port 53 by default
   * @param query a whole message; the reply has its id and question
   * @param timeoutMs for the whole exchange
   * @returns the reply as received, at least 12 bytes
   * Rejects on timeout, transport failure, an address that cannot be used, and overload.
   */
  exchange(
    server: string,
    query: Uint8Array,
    transport: 'udp' | 'tcp',
    timeoutMs: number,
  ): Promise<Uint8Array>;
}

export interface Recursion {
  /** The first usable reply; undefined when every upstream failed. */
  forward(query: Uint8Array, transport: 'udp' | 'tcp'): Promise<Uint8Array | undefined>;
  /**
   * Resolves a host name to its CNAME and address records. Returns [] if every upstream failed.
   *
   * @param type A or AAAA selects that family; any other type tries IPv4 and falls back to IPv6
   */
  addresses(name: Name, type: number): Promise<readonly ResourceRecord[]>;
}

export function createRecursion(
  recursor: Recursor,
  { recursors, recursorStrategy, recursorTimeoutMs }: DnsConfig,
  env: Env,
  log: Logger,
): Recursion {
  const attempt = async (server: string, query: Uint8Array, transport: 'udp' | 'tcp') => {
    try {
      return await recursor.exchange(server, query, transport, recursorTimeoutMs);
    } catch (thrown) {
      log.error('recurse failed', { recursor: server, error: textOf(thrown) });
      return undefined;
    }
  };
  /** Tries each recursor and returns the first reply that `read` accepts. */
  const firstOf = async <T>(
    query: Uint8Array,
    transport: 'udp' | 'tcp',
    read: (reply: Uint8Array) => T | undefined,
  ) => {
    const servers = recursorStrategy === 'random' ? shuffle(env.random, [...recursors]) : recursors;
    for (const server of servers) {
      const reply = await attempt(server, query, transport);
      if (reply === undefined) continue;
      const answer = isUsable(reply) ? read(reply) : undefined;
      if (answer !== undefined) return answer;
      log.debug('recurse failed for question', { recursor: server, rcode: rcodeOf(reply) });
    }
    log.error('all resolvers failed for question');
    return undefined;
  };
  const answersFor = async (name: Name, type: number) => {
    const query = encodeQuery({ id: randomInt(env.random, 0x10000), name, type });
    const reply = await firstOf(query, 'udp', readReply);
    const isTruncated = reply !== undefined && (reply.flags & FLAG_TC) !== 0;
    return (isTruncated ? await firstOf(query, 'tcp', readReply) : reply)?.answers ?? [];
  };
  return {
    forward: (query, transport) => firstOf(query, transport, (reply) => reply),
    async addresses(name, type) {
      const answers = await answersFor(name, type === TYPE_AAAA ? TYPE_AAAA : TYPE_A);
      const isEnough = type === TYPE_A || type === TYPE_AAAA || answers.some((one) => one.type === TYPE_A);
      return isEnough ? answers : answersFor(name, TYPE_AAAA);
    },
  };
}

/** NOERROR and NXDOMAIN are usable. So is a truncated reply, because the client retries over TCP. */
function isUsable(reply: Uint8Array): boolean {
  if (reply.length < HEADER_BYTES) return false;
  const rcode = rcodeOf(reply);
  return rcode === RCODE_NOERROR || rcode === RCODE_NXDOMAIN || ((reply[2] ?? 0) & (FLAG_TC >> 8)) !== 0;
}

function rcodeOf(reply: Uint8Array): number {
  return (reply[3] ?? 0) & 0xf;
}

/** Returns undefined for a malformed reply, which counts as an upstream failure. */
function readReply(reply: Uint8Array): DnsMessage | undefined {
  try {
    const message = decodeMessage(reply);
    return (message.flags & FLAG_QR) === 0 ? undefined : message;
  } catch {
    // Treat a malformed reply as missing, so that the next upstream is tried.
    return undefined;
  }
}

function textOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
