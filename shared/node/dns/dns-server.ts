/** The DNS server of an agent or gateway: UDP and TCP on every address, in front of one resolver. */

import type { QueryHandler } from '../../callers/fair-dns.ts';
import type { Env } from '../../env.ts';
import { ConsulError } from '../../errors.ts';
import { joinHostPort, listenError } from '../../formats/go-errors.ts';
import type { Logger } from '../../log.ts';
import { listenTcp, type TcpLimits } from './tcp-listener.ts';
import { listenUdp, type UdpLimits, type UdpListener } from './udp-listener.ts';

export interface DnsServerOptions {
  /** IP addresses to bind, at least one. */
  readonly addresses: readonly string[];
  /** 0 picks a free port, shared by UDP and TCP on each address. */
  readonly port: number;
  readonly resolver: QueryHandler;
  readonly env: Env;
  readonly log: Logger;
  readonly limits?: Partial<DnsServerLimits>;
}

export type DnsServerLimits = TcpLimits & UdpLimits;

export interface DnsServer {
  /** The bound endpoints, in the order of the configured addresses. */
  readonly addresses: readonly { readonly address: string; readonly port: number }[];
  /** Stops listening, drops connections, and resolves when everything is closed. Idempotent. */
  close(): Promise<void>;
}

export const DEFAULT_DNS_SERVER_LIMITS: DnsServerLimits = {
  maxConnections: 1024,
  idleTimeoutMs: 8000,
  maxPipelined: 128,
  maxPending: 8192,
  maxUnsent: 4096,
};

/** Number of ports to try, because a free UDP port may be in use for TCP. */
const PORT_ATTEMPTS = 20;

interface Bound {
  readonly address: string;
  readonly port: number;
  close(): Promise<void>;
}

/**
 * Binds all addresses, or none.
 *
 * @throws ConsulError naming the network, address and port that failed to bind
 */
export async function startDnsServer(options: DnsServerOptions): Promise<DnsServer> {
  const limits = { ...DEFAULT_DNS_SERVER_LIMITS, ...options.limits };
  const bound: Bound[] = [];
  let closing: Promise<unknown> | undefined;
  const close = async () => {
    closing ??= Promise.all(bound.map((listener) => listener.close()));
    await closing;
  };
  try {
    for (const address of options.addresses) bound.push(await bindBoth(address, options, limits));
  } catch (thrown) {
    await close();
    throw thrown;
  }
  return {
    addresses: bound.map(({ address, port }) => ({ address, port })),
    close,
  };
}

async function bindBoth(address: string, options: DnsServerOptions, limits: DnsServerLimits): Promise<Bound> {
  for (let attempt = 1; ; attempt++) {
    const udp = await bindUdp(address, options, limits);
    try {
      const tcp = await listenTcp(address, udp.port, options.resolver, limits, options.env, options.log);
      return {
        address,
        port: udp.port,
        close: async () => {
          await Promise.all([udp.close(), tcp.close()]);
        },
      };
    } catch (thrown) {
      await udp.close();
      const mayTryAnother = options.port === 0 && codeOf(thrown) === 'EADDRINUSE' && attempt < PORT_ATTEMPTS;
      if (!mayTryAnother) throw bindError('tcp', address, udp.port, thrown);
    }
  }
}

async function bindUdp(
  address: string,
  { port, resolver, env, log }: DnsServerOptions,
  limits: DnsServerLimits,
): Promise<UdpListener> {
  try {
    return await listenUdp(address, port, { resolver, limits, clock: env.clock, log });
  } catch (thrown) {
    throw bindError('udp', address, port, thrown);
  }
}

function bindError(network: 'udp' | 'tcp', address: string, port: number, cause: unknown): ConsulError {
  const text = `Failed to start DNS server: ${listenError(`${network} ${joinHostPort(address, port)}`, cause)}`;
  return new ConsulError('internal', 500, text, { cause, applied: 'no' });
}

function codeOf(thrown: unknown): string {
  const code = thrown instanceof Error && 'code' in thrown ? thrown.code : undefined;
  return typeof code === 'string' ? code : '';
}
