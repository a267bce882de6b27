/** How checks connect: never to an address that the agent's owner has forbidden, whatever name or redirect leads there. */

import { type BlockList, connect, isIP, type Socket } from 'node:net';
import { connect as connectTls } from 'node:tls';
import { trustSystem } from '../../../shared/node/system-trust.ts';

/** What TLS connections of checks use. */
export interface TlsSettings {
  readonly rejectUnauthorized: boolean;
  /** '' means the host of the address. */
  readonly serverName: string;
  readonly ca?: string | string[] | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
}

export interface DialSettings {
  /** Addresses that are forbidden. */
  readonly denied?: BlockList | undefined;
  /** undefined: in the clear. */
  readonly tls?: TlsSettings | undefined;
}

export interface DialTarget extends DialSettings {
  readonly host: string;
  readonly port: number;
  /** Protocols offered over TLS, the first preferred. */
  readonly protocols?: readonly string[];
}

/** Failures are told by the socket, those of the connection below TLS too. */
export function dial({ host, port, denied, tls, protocols = [] }: DialTarget): Socket {
  const socket = connect({ host, port, ...(denied === undefined ? {} : { blockList: denied }) });
  if (tls === undefined) return socket;
  const { serverName, ...material } = tls;
  if (tls.rejectUnauthorized && tls.ca === undefined) trustSystem();
  const name = serverName || host;
  return connectTls({
    ...material,
    socket,
    host,
    ALPNProtocols: [...protocols],
    ...(isIP(name) === 0 ? { servername: name } : {}),
  });
}
