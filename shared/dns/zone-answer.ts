/** Answers SOA, NS, `.addr.` and reverse queries. */

import { catchMaybe, chain, chainAll, type MaybePromise } from '../async/maybe-promise.ts';
import type { InstanceSummary } from '../catalog/instance-lists.ts';
import { shuffle } from '../env.ts';
import { bytesOfHex } from './addresses.ts';
import { ttlSeconds } from './config.ts';
import { isHealthy } from './health.ts';
import type { ResourceRecord } from './message.ts';
import { type Name, nameFromText, nameFromWire } from './name.ts';
import { nodeAddressRecords } from './node-answer.ts';
import { RCODE_NXDOMAIN, TYPE_ANY, TYPE_SOA } from './record-types.ts';
import { addressRecord, nameInZone, nsRecord, ptrRecord } from './records.ts';
import { MAX_CNAME_DEPTH, type ResolverContext, soaOf, type ZoneQuestion } from './resolver-context.ts';
import { answered, EMPTY_SECTIONS, nameError, type Sections } from './sections.ts';

const CONSUL_SERVICE = 'consul';
const MAX_NAME_SERVERS = 3;
/** Node names that other name servers can be expected to look up. */
const PLAIN_NAME = /^[A-Za-z0-9-]+$/;

/** SOA in Answer, name servers in Authority, their addresses in Additional: for any name of the zone. */
export function answerSoa(context: ResolverContext): MaybePromise<Sections> {
  return chain(nameServers(context), ({ servers, glue }) => ({
    ...EMPTY_SECTIONS,
    answers: [soaOf(context)],
    authority: servers,
    additional: glue,
  }));
}

export function answerNs(context: ResolverContext): MaybePromise<Sections> {
  return chain(nameServers(context), ({ servers, glue }) => answered(servers, glue));
}

/**
 * Returns the address encoded in the label, in the additional section if the query type differs. A label of
 * the wrong length gets an empty answer, and invalid hex gets NXDOMAIN.
 */
export function answerAddress(
  context: ResolverContext,
  { name, type }: ZoneQuestion,
  label: string,
): Sections {
  const half = Math.floor(label.length / 2);
  if (half !== 4 && half !== 16) return EMPTY_SECTIONS;
  const ip = bytesOfHex(label);
  if (ip === undefined) return nameError(soaOf(context));
  const owner = nameFromWire(Uint8Array.from(name.folded, (character) => character.charCodeAt(0)));
  const record = addressRecord(owner, ttlSeconds(context.config.nodeTtlMs), ip);
  return type === record.type || type === TYPE_ANY ? answered([record]) : answered([], [record]);
}

/**
 * Returns a PTR record for any query type. Undefined leaves the question to the recursors, or else to SERVFAIL.
 */
export function answerReverse(
  context: ResolverContext,
  type: number,
  address: string | undefined,
): MaybePromise<Sections | undefined> {
  if (address === undefined) return undefined;
  const { config, log, lookups, recursion, zone } = context;
  let isAbsent = true;
  const nameOf = (kind: 'node' | 'service', lookUp: () => MaybePromise<string | undefined>) =>
    catchMaybe(
      () =>
        chain(lookUp(), (name) => {
          isAbsent &&= name === undefined;
          return name === undefined ? undefined : nameInZone(zone, name, kind, config.datacenter);
        }),
      (thrown) => {
        log.debug('reverse lookup failed', { address, error: String(thrown) });
        isAbsent = false;
        return undefined;
      },
    );
  const found = chain(
    nameOf('node', () => chain(lookups.nodeByAddress(address), (node) => node?.Node)),
    (name) => name ?? nameOf('service', () => lookups.serviceByAddress(address)),
  );
  return chain(found, (target) => {
    if (target === undefined && (!isAbsent || recursion !== undefined)) return undefined;
    if (target === undefined)
      return chain(lookups.consul?.(), (consul) => (consul?.denies(address) ? NO_NAME : undefined));
    const authority = type === TYPE_SOA ? [soaOf(context)] : [];
    return { ...EMPTY_SECTIONS, answers: [ptrRecord(target)], authority };
  });
}

/** It has no SOA record, because resolvers reject one from another zone. */
const NO_NAME: Sections = { ...EMPTY_SECTIONS, rcode: RCODE_NXDOMAIN };

interface NameServers {
  readonly servers: readonly ResourceRecord[];
  readonly glue: readonly ResourceRecord[];
}

const NO_SERVERS: NameServers = { servers: [], glue: [] };

/** Up to three healthy servers in random order. Without any the zone still answers. */
function nameServers(context: ResolverContext): MaybePromise<NameServers> {
  const { config, lookups, log } = context;
  const lookup = {
    service: CONSUL_SERVICE,
    tag: undefined,
    kind: 'service',
    datacenter: config.datacenter,
  } as const;
  return catchMaybe(
    () => chain(lookups.service(lookup), (entries) => chooseServers(context, entries)),
    (thrown) => {
      log.warn('Unable to get list of servers', { error: String(thrown) });
      return NO_SERVERS;
    },
  );
}

function chooseServers(
  context: ResolverContext,
  entries: readonly InstanceSummary[],
): MaybePromise<NameServers> {
  const { config, zone, env, log } = context;
  const healthy = entries.filter((entry) => isHealthy(entry, config.onlyPassing));
  if (healthy.length === 0) log.warn('no servers found');
  const named = shuffle(env.random, healthy)
    .map((entry) => ({ node: entry.Node, name: serverName(context, entry) }))
    .filter((server) => server.name !== undefined)
    .slice(0, MAX_NAME_SERVERS);
  const ttl = ttlSeconds(config.nodeTtlMs);
  const servers: ResourceRecord[] = [];
  const addresses: MaybePromise<readonly ResourceRecord[]>[] = [];
  for (const { node, name } of named) {
    if (name === undefined) continue;
    servers.push(nsRecord(zone.apex, ttl, name));
    addresses.push(nodeAddressRecords(context, node, TYPE_ANY, name, MAX_CNAME_DEPTH));
  }
  return chainAll(addresses, (found) => ({ servers, glue: found.flat() }));
}

/** Lower case; undefined when the node's name has characters that DNS names should not have. */
function serverName({ zone, log }: ResolverContext, { Node: node }: InstanceSummary): Name | undefined {
  const name = PLAIN_NAME.test(node.Node)
    ? nameFromText(`${node.Node}.node.${node.Datacenter}.${zone.text === '.' ? '' : zone.text}`.toLowerCase())
    : undefined;
  if (name === undefined) log.warn('Skipping invalid node for NS records', { node: node.Node });
  return name;
}
