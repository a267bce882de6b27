/**
 * Implements DNS lookups with HTTP reads. A result keeps its object identity while the response is unchanged.
 */

import type { InstanceSummary } from '../../shared/catalog/instance-lists.ts';
import { LruCache } from '../../shared/collections/lru-cache.ts';
import { DEFAULT_DNS_CONFIG, type DnsSettings } from '../../shared/dns/config.ts';
import {
  type ConsulLookups,
  type DnsLookups,
  type PreparedQueryAnswer,
  peerOf,
  type ServiceLookup,
} from '../../shared/dns/lookups.ts';
import { SELECTED_HEADER, SELECTION_PARAMETER, samplerFor } from '../../shared/dns/record-selection.ts';
import { ConsulError, noPathToDatacenter, notFound } from '../../shared/errors.ts';
import type { Node, ServiceNode } from '../../shared/model/catalog.ts';
import {
  type BufferedResponse,
  type HeaderList,
  headerOf,
  isRecord,
  isSameBody,
  jsonOf,
} from '../http/message.ts';
import { withOwnMark } from './cache-key.ts';
import { readByName } from './read-by-name.ts';

/**
 * Sends one GET through the pool.
 * @throws ConsulError if no agent responds
 */
export type ReadThrough = (target: string, headers: readonly string[]) => Promise<BufferedResponse>;

export interface HttpLookupsOptions {
  readonly read: ReadThrough;
  /** ACL token of the client, '' for none. */
  readonly token: string;
  /** Size of the LRU cache of parsed responses. */
  readonly maxCached: number;
  /** Default: any server may respond. */
  readonly staleness?: Staleness;
  /** False once the agents are known to be Proconsul's. */
  readonly mayBeConsul?: () => Promise<boolean>;
  /** See `PoolListing`. */
  readonly deniesUnknownAddresses?: () => boolean;
}

type Staleness = Pick<DnsSettings, 'allowStale' | 'maxStaleMs'>;

interface CachedLookup {
  readonly body: Uint8Array;
  readonly value: unknown;
}

/** A larger response takes the place of several. */
const BYTES_PER_LOOKUP = 64 * 1024;
/** The first `limit` of a prepared query as a multiple of the answer's size, and its growth with each further read. */
const [FIRST_LIMIT_FACTOR, LIMIT_GROWTH] = [2, 32];
/** Bounds a reverse lookup when the agents lack `/v1/internal/ui/nodes`. */
const MAX_SEARCHED_SERVICES = 500;

export function createHttpLookups({
  read,
  token,
  maxCached,
  staleness = DEFAULT_DNS_CONFIG,
  mayBeConsul,
  deniesUnknownAddresses,
}: HttpLookupsOptions): DnsLookups {
  const mode = consistencyQuery(staleness);
  const cache = new LruCache<string, CachedLookup>(maxCached, {
    maxBytes: maxCached * BYTES_PER_LOOKUP,
    bytesOf: ({ body }) => body.length,
  });
  const headers = token === '' ? [] : ['X-Consul-Token', token];
  const listHeaders = withOwnMark(headers);

  /**
   * Returns the parsed response, reusing the previous object if the body is unchanged, or undefined for 404.
   */
  const get = async (target: string, sent: HeaderList = headers): Promise<unknown> =>
    parse(target, await read(target, sent));
  const parse = (target: string, response: BufferedResponse): unknown => {
    if (response.status === 404) return undefined;
    if (response.status !== 200) throw lookupError(response);
    if (response.list !== undefined) return response.list.items;
    const cached = cache.get(target);
    const isUnchanged = cached !== undefined && isSameBody(cached.body, response.body);
    const entry = isUnchanged ? cached : { body: response.body, value: jsonOf(response) };
    cache.set(target, entry);
    return entry.value;
  };

  /** Consul does not tell an anonymous caller that it has filtered a result. */
  const mayHideEntries = (response: BufferedResponse): boolean =>
    headerOf(response.headers, 'x-consul-results-filtered-by-acls') === 'true' ||
    (token === '' && headerOf(response.headers, 'x-consul-default-acl-policy') === 'deny');

  const searchServices = async (address: string): Promise<string | undefined> => {
    const services = await get(`/v1/catalog/services?${mode}`);
    const names = isRecord(services) ? Object.keys(services).sort() : [];
    for (const name of names.slice(0, MAX_SEARCHED_SERVICES)) {
      const query = `${mode}&${equals('ServiceAddress', address)}`;
      const response = await readByName(name, (segment) =>
        read(`/v1/catalog/service/${segment}?${query}`, headers),
      );
      if (response === undefined || response.status === 404) continue;
      if (response.status !== 200) throw lookupError(response);
      const instance = listOf<ServiceNode>(jsonOf(response))[0];
      if (instance !== undefined) return instance.ServiceName;
    }
    return undefined;
  };

  const consul: ConsulLookups = {
    // Consul also finds an IPv6 address that was registered in another spelling, and the filters do not.
    denies: (address) => !address.includes(':') && deniesUnknownAddresses?.() === true,
    ofPeer: (peer) => ({
      // Only this endpoint shows imported nodes.
      node: async (name) => {
        const nodes = listOf<Node>(
          await get(`/v1/internal/ui/nodes?${mode}&${equalsInAnyCase('Node', name)}`),
        );
        return nodes.find((node) => peerOf(node) === peer && node.Node.toLowerCase() === name);
      },
      service: async (lookup) => {
        const found = listOf<InstanceSummary>(
          await get(`${serviceTarget(lookup, mode)}&peer=${encodeURIComponent(peer)}`, listHeaders),
        );
        // A Consul without peering ignores the parameter.
        return found.every(({ Node: node }) => peerOf(node) !== undefined) ? found : NO_ENTRIES;
      },
    }),
  };

  return {
    consul: async () => ((await mayBeConsul?.()) ? consul : undefined),
    node: async (name, datacenter) => {
      const found = await get(
        `/v1/catalog/node/${encodeURIComponent(name)}?${mode}${inDatacenter(datacenter)}`,
      );
      return isRecord(found) && isRecord(found.Node) ? asNode(found.Node) : undefined;
    },
    service: async (lookup) => {
      const found = await get(serviceTarget(lookup, mode), listHeaders);
      return Array.isArray(found) ? (found as readonly InstanceSummary[]) : NO_ENTRIES;
    },
    preparedQuery: async (nameOrId, datacenter, clientAddress, selection) => {
      const records = `${SELECTION_PARAMETER}=${encodeURIComponent(JSON.stringify(selection))}`;
      const target = `/v1/query/${encodeURIComponent(nameOrId)}/execute?${mode}${inDatacenter(datacenter)}&${records}`;
      const sent = clientAddress === '' ? listHeaders : [...listHeaders, 'X-Forwarded-For', clientAddress];
      // Agents that cannot select send the first instances, which usually fill the answer.
      for (let limit = FIRST_LIMIT_FACTOR * (selection.count + 1); ; limit *= LIMIT_GROWTH) {
        const response = await read(`${target}&limit=${limit}`, sent);
        const answer = asQueryAnswer(response);
        if (answer === undefined || answer.nodes.length < limit) return answer;
        if (headerOf(response.headers, SELECTED_HEADER.toLowerCase()) !== undefined) return answer;
        if (samplerFor(answer.nodes, selection, answer.datacenter).isSufficient(selection.count))
          return answer;
      }
    },
    nodeByAddress: async (address) => {
      const target = `/v1/catalog/nodes?${mode}&${equals('Address', address)}`;
      const response = await read(target, headers);
      const [node] = listOf<Node>(parse(target, response));
      return response.status === 404 || mayHideEntries(response) ? orInconclusive(node) : node;
    },
    serviceByAddress: async (address) => {
      const target = `/v1/internal/ui/nodes?${mode}&${equals('Services.Address', address)}`;
      const response = await read(target, headers);
      if (response.status === 404) return orInconclusive(await searchServices(address));
      const name = listOf<{ Services: ServiceBrief[] | null }>(parse(target, response))
        .filter((node) => peerOf(node) === undefined)
        .flatMap((node) => node.Services ?? [])
        .find((service) => service.Address === address)?.Service;
      return mayHideEntries(response) ? orInconclusive(name) : name;
    },
  };
}

interface ServiceBrief {
  readonly Service: string;
  readonly Address: string;
}

/** @param found by a search that may have missed entries */
function orInconclusive<T>(found: T | undefined): T {
  if (found === undefined) throw new ConsulError('internal', 500, 'a part of the catalog was not searched');
  return found;
}

const NO_ENTRIES: readonly InstanceSummary[] = [];

/** Agents, views and stored responses all apply these parameters. */
function consistencyQuery({ allowStale, maxStaleMs }: Staleness): string {
  // Over HTTP, `max_stale=0` means no limit, and a read without a mode follows the agent's `discovery_max_stale`.
  if (!allowStale || maxStaleMs <= 0) return 'leader';
  return maxStaleMs >= DEFAULT_DNS_CONFIG.maxStaleMs ? 'stale' : `stale&max_stale=${Math.ceil(maxStaleMs)}ms`;
}

function serviceTarget({ service, tag, kind, datacenter }: ServiceLookup, mode: string): string {
  const tagged = tag === undefined ? '' : `&tag=${encodeURIComponent(tag)}`;
  return `/v1/health/${kind}/${encodeURIComponent(service)}?${mode}${tagged}${inDatacenter(datacenter)}`;
}

function inDatacenter(datacenter: string): string {
  return datacenter === '' ? '' : `&dc=${encodeURIComponent(datacenter)}`;
}

/** Strips characters that the filter language cannot escape. Valid addresses never contain them. */
function equals(selector: string, value: string): string {
  const plain = value.replace(/["\\\n]/g, '');
  return `filter=${encodeURIComponent(`${selector} == "${plain}"`)}`;
}

function equalsInAnyCase(selector: string, value: string): string {
  const literal = value.replace(
    /[^a-z0-9]/gu,
    (character) => `\\x{${character.codePointAt(0)?.toString(16)}}`,
  );
  return `filter=${encodeURIComponent(`${selector} matches \`(?i)^${literal}$\``)}`;
}

// Agents are trusted to follow the API schema; only fields that determine the DNS answer are validated.
function listOf<T>(value: unknown): readonly T[] {
  return Array.isArray(value) ? (value as readonly T[]) : [];
}

/** The object itself, not a copy: its identity tells the resolver that nothing changed. */
function asNode(value: Record<string, unknown>): Node | undefined {
  return typeof value.Node === 'string' && typeof value.Address === 'string'
    ? (value as unknown as Node)
    : undefined;
}

function asQueryAnswer(response: BufferedResponse): PreparedQueryAnswer | undefined {
  if (response.status === 404) return undefined;
  if (response.status !== 200) throw lookupError(response);
  const { list } = response;
  const value = list === undefined ? jsonOf(response) : { ...list.envelope, Nodes: list.items };
  if (!isRecord(value)) return undefined;
  const { Service, Datacenter, Nodes, DNS } = value;
  return {
    service: typeof Service === 'string' ? Service : '',
    datacenter: typeof Datacenter === 'string' ? Datacenter : '',
    // Consul sends null for an instance without checks.
    nodes: listOf<InstanceSummary>(Nodes).map((entry) =>
      Array.isArray(entry.Checks) ? entry : { ...entry, Checks: [] },
    ),
    ttl: isRecord(DNS) && typeof DNS.TTL === 'string' ? DNS.TTL : '',
  };
}

/** The resolver distinguishes unknown datacenters and invalid names from other failures. */
function lookupError(response: BufferedResponse): ConsulError {
  const text = new TextDecoder().decode(response.body.subarray(0, 4096));
  if (text.includes('No path to datacenter')) return noPathToDatacenter();
  if (response.status === 403) return new ConsulError('permission-denied', 403, text);
  return response.status === 400 ? notFound(text) : new ConsulError('internal', 500, text);
}
