/**
 * Opens connections for checks. Denied networks are enforced on the resolved address, so DNS and redirects
 * cannot bypass them.
 */

import { type BlockList, connect, isIP, type Socket } from 'node:net';
import { loadTls } from '../../../shared/node/builtin-tls.ts';
import { trustSystem } from '../../../shared/node/system-trust.ts';

export interface TlsSettings {
  readonly rejectUnauthorized: boolean;
  /** If empty, the target host is used. */
  readonly serverName: string;
  readonly ca?: string | string[] | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

export interface DialSettings {
  /** Addresses that checks must not connect to. */
  readonly denied?: BlockList | undefined;
  /** Undefined for a plaintext connection. */
  readonly tls?: TlsSettings | undefined;
}

export interface DialTarget extends DialSettings {
  readonly host: string;
  readonly port: number;
  /** ALPN protocols in order of preference. */
  readonly protocols?: readonly string[];
}

/** The returned socket emits all errors, including those of the TCP connection under TLS. */
export function dial({ host, port, denied, tls, protocols = [] }: DialTarget): Socket {
  const socket = connect({ host, port, ...(denied === undefined ? {} : { blockList: denied }) });
  if (tls === undefined) return socket;
  const { serverName, ...material } = tls;
  if (tls.rejectUnauthorized && tls.ca === undefined) trustSystem();
  const name = serverName || host;
  return loadTls().connect({
    ...material,
    allowPartialTrustChain: tls.ca !== undefined,
    socket,
    host,
    ALPNProtocols: [...protocols],
    ...(isIP(name) === 0 ? { servername: name } : {}),
  });
}
