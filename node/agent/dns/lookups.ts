/**
 * Implements the resolver's lookups on the agent's backend: synchronously on a server, by RPC on a client.
 */

import { chain, type MaybePromise } from '../../../shared/async/maybe-promise.ts';
import type { DnsLookups } from '../../../shared/dns/lookups.ts';
import type { Env } from '../../../shared/env.ts';
import type { Node } from '../../../shared/model/catalog.ts';
import type { Counter } from '../../lib/metric-definitions.ts';
import { executeQuery } from '../../prepared-query/execution.ts';
import type { ReadOptions, ReadReply } from '../../rpc/backend.ts';
import type { ReadEndpoint } from '../../rpc/endpoint.ts';
import {
  catalogListNodes,
  catalogNodeServices,
  catalogServiceAtAddress,
  healthServiceNodes,
  NO_MODIFIERS,
} from '../../rpc/endpoints.ts';
import { type DnsBackend, ServiceReads } from './service-reads.ts';

export interface DnsLookupOptions {
  readonly datacenter: string;
  /** The agent's node, for prepared queries that sort by proximity to it. */
  readonly nodeName: string;
  /** The ACL token for catalog reads. */
  readonly token: () => string;
  readonly env: Env;
  /** Read on every lookup, so that a reload takes effect. */
  readonly staleness: () => Staleness;
  /** Counts answers from a server without recent leader contact. */
  readonly staleQueries?: Counter | undefined;
}

/** Time since leader contact above which an answer counts as stale. */
const COUNTED_STALE_MS = 5000;

export interface Staleness {
  readonly allowStale: boolean;
  /** An older stale read is retried on the leader. */
  readonly maxStaleMs: number;
}

export function createDnsLookups(backend: DnsBackend, options: DnsLookupOptions): DnsLookups {
  const nodesByAddress = new WeakMap<readonly Node[], ReadonlyMap<string, Node>>();

  const services = new ServiceReads(backend, options.env.clock);

  function readFrom<Result>(
    datacenter: string,
    readLocal: (token: string) => MaybePromise<ReadReply<Result> | undefined>,
    readRemote: (options: ReadOptions) => Promise<ReadReply<Result>>,
  ): MaybePromise<Result> {
    const isLocal = datacenter === '' || datacenter === options.datacenter;
    const { allowStale, maxStaleMs } = options.staleness();
    const token = options.token();
    return chain(isLocal && allowStale ? readLocal(token) : undefined, (reply) => {
      if (reply !== undefined && reply.meta.lastContactMs <= maxStaleMs) return countIfStale(reply);
      const consistency = allowStale ? 'stale' : 'default';
      return readRemote({ datacenter: isLocal ? '' : datacenter, token, consistency, maxStaleMs }).then(
        countIfStale,
      );
    });
  }

  function read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    datacenter: string,
  ): MaybePromise<Result> {
    return readFrom(
      datacenter,
      (token) => backend.readLocal(endpoint, args, token),
      (given) => backend.read(endpoint, args, given),
    );
  }

  function countIfStale<Result>({ meta, value }: ReadReply<Result>): Result {
    if (meta.lastContactMs > COUNTED_STALE_MS) options.staleQueries?.add();
    return value;
  }

  return {
    node(name, datacenter) {
      const found = read(catalogNodeServices, { node: name, filter: '' }, datacenter);
      return chain(found, (value) => value?.Node);
    },
    service({ service, tag, kind, datacenter }) {
      const tags = tag === undefined ? [] : [tag];
      if (kind !== 'service')
        return read(
          healthServiceNodes,
          { ...NO_MODIFIERS, service, tags, kind, passingOnly: false },
          datacenter,
        );
      const args = { ...NO_MODIFIERS, service, tags, kind, passingOnly: false };
      return readFrom(
        datacenter,
        (token) => services.local(args, token),
        (given) => services.read(args, given),
      );
    },
    preparedQuery(query, datacenter, clientAddress, selection) {
      const execution = {
        query,
        datacenter: datacenter === options.datacenter ? '' : datacenter,
        ownDatacenter: options.datacenter,
        near: '',
        agentNode: options.nodeName,
        sourceAddress: clientAddress,
        limit: 0,
        connect: false,
        selection,
      };
      return executeQuery(read, execution, options.env.random);
    },
    nodeByAddress(address) {
      return chain(read(catalogListNodes, NO_MODIFIERS, ''), (nodes) => {
        const known = nodesByAddress.get(nodes) ?? indexByAddress(nodes);
        nodesByAddress.set(nodes, known);
        return known.get(address);
      });
    },
    serviceByAddress(address) {
      return chain(read(catalogServiceAtAddress, { address }, ''), (name) =>
        name === '' ? undefined : name,
      );
    },
  };
}

/** The first node wins where several share an address. */
function indexByAddress(nodes: readonly Node[]): ReadonlyMap<string, Node> {
  const index = new Map<string, Node>();
  for (const node of nodes) if (!index.has(node.Address)) index.set(node.Address, node);
  return index;
}
