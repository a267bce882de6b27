/** The first message on a connection, and its validation. */

import { violation } from './frames.ts';

/** The handshake message with which each side identifies itself. */
export interface Hello {
  /** The requested service: HTTP requests, RPCs and snapshots, or Raft messages. */
  readonly service: 'http' | 'rpc' | 'raft';
  /** The sender's node UUID. */
  readonly from?: string;
  /** The node name of a server that accepts a connection. */
  readonly node?: string;
  /** The intended recipient's node UUID. It guards against an address that now belongs to another node. */
  readonly to?: string;
  /** The `host:port` on which the sender accepts connections. */
  readonly address?: string;
  /** The sender's protocol level, filled in by `Connection`. */
  readonly level?: number;
  /** The sender's `ClusterIdentity` when it opens a Raft connection, and a server's `ClusterReport` when it accepts any. */
  readonly cluster?: string | undefined;
  /** The datacenter of that report. */
  readonly datacenter?: string;
}

const SERVICES: readonly unknown[] = ['http', 'rpc', 'raft'] satisfies Hello['service'][];

/** @throws Error if the hello is malformed */
export function readHello(payload: Buffer): Hello {
  const { address, cluster, datacenter, from, level, node, service, to } = JSON.parse(
    payload.toString(),
  ) as Record<keyof Hello, unknown>;
  const isText = [address, cluster, datacenter, from, node, to].every(
    (value) => value === undefined || typeof value === 'string',
  );
  const isLevel = level === undefined || Number.isSafeInteger(level);
  if (!isText || !isLevel || !SERVICES.includes(service)) throw violation('a malformed hello');
  return { address, cluster, datacenter, from, level, node, service, to } as Hello;
}
