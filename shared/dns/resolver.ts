/** The DNS resolver: parses a query, performs the lookup and encodes the reply. */

import { catchMaybe, chain, isPromise, type MaybePromise } from '../async/maybe-promise.ts';
import { LruCache } from '../collections/lru-cache.ts';
import type { Subject } from '../consumers/lookup.ts';
import type { Env } from '../env.ts';
import { formatIp } from '../formats/ip.ts';
import type { Logger } from '../log.ts';
import type { DnsConfig } from './config.ts';
import type { ClientSubnet } from './edns.ts';
import { isLocalityAware } from './locality.ts';
import type { DnsLookups } from './lookups.ts';
import { FLAG_AA, FLAG_RA } from './message.ts';
import { MessageWriter } from './message-writer.ts';
import { type Name, presentName } from './name.ts';
import { type ParsedName, parseQueryName, type QueryTarget, zoneLabels } from './question-name.ts';
import { recordClassName, recordTypeName, TYPE_SRV } from './record-types.ts';
import { zoneNames } from './records.ts';
import { createRecursion, type Recursor } from './recursion.ts';
import { replyForm, writeReply } from './reply.ts';
import { type DnsRequest, validateRequest } from './request.ts';
import {
  MAX_CNAME_DEPTH,
  RenderedCache,
  type ResolverContext,
  type ZoneQuestion,
} from './resolver-context.ts';
import { REFUSED_SECTIONS, SERVFAIL_SECTIONS, type Sections } from './sections.ts';
import { type DnsTransport, sizeLimits } from './trimming.ts';
import { answerReverse } from './zone-answer.ts';
import { resolveHost, subjectOf, zoneSections } from './zone-lookup.ts';

export interface DnsResolverDeps {
  readonly env: Env;
  readonly log: Logger;
  /** If absent, recursion is disabled regardless of the configuration. */
  readonly recursor?: Recursor | undefined;
  /** Called with every answered query about the zones or a reverse name, for telemetry. `elapsedMs` ≥ 0. */
  readonly onAnswered?: ((kind: 'domain' | 'ptr', elapsedMs: number) => void) | undefined;
  /** Called once for each answered question about a service or a prepared query, even if the lookup failed. */
  readonly onLookup?:
    | ((subject: Subject, clientAddress: string, transport: DnsTransport) => void)
    | undefined;
}

export interface DnsResolver {
  /**
   * Answers one message. Any failure becomes SERVFAIL.
   *
   * @param query an untrusted message, which must not be modified until the reply is ready
   * @param clientAddress the client's IP address, for queries that sort by distance
   * @param clientPort used for logging
   * @returns the reply, which the caller must not modify, or undefined to drop the query
   */
  answer(
    query: Uint8Array,
    transport: DnsTransport,
    clientAddress: string,
    clientPort?: number,
  ): MaybePromise<Uint8Array | undefined>;
  /**
   * Whether the answer depends on the client, as for prepared queries and zone-aware lookups. Shared caches
   * must not store such answers.
   */
  dependsOnClient(query: Uint8Array): boolean;
  /**
   * Applies a new configuration to subsequent queries.
   *
   * @throws RangeError if a domain is invalid; the current configuration stays in effect
   */
  reconfigure(config: DnsConfig): void;
}

/** Size of each cache of parsed names. */
const MAX_CACHED_NAMES = 4096;

/** @throws RangeError if a configured domain is invalid */
export function createResolver(config: DnsConfig, lookups: DnsLookups, deps: DnsResolverDeps): DnsResolver {
  const writer = new MessageWriter();
  let active = activate(config, lookups, deps, writer);
  return {
    answer: (query, transport, clientAddress, clientPort) =>
      answerMessage(active, deps, query, transport, clientAddress, clientPort),
    dependsOnClient(query) {
      const validated = validateRequest(query);
      if (validated.verdict !== 'answer') return false;
      const { kind } = parseNameCached(active, validated.request).target;
      return kind === 'query' || isLocalityAware(active.context.config);
    },
    reconfigure(next) {
      active = activate(next, lookups, deps, writer);
    },
  };
}

/** The current configuration and its caches. */
interface ResolverState {
  readonly context: ResolverContext;
  readonly writer: MessageWriter;
  readonly onLookup: DnsResolverDeps['onLookup'];
  /** Parsed names, keyed case-sensitively. SRV has a separate cache because its name grammar differs. */
  readonly names: LruCache<string, ParsedName>;
  readonly srvNames: LruCache<string, ParsedName>;
}

function activate(
  config: DnsConfig,
  lookups: DnsLookups,
  { env, log, recursor, onLookup }: DnsResolverDeps,
  writer: MessageWriter,
): ResolverState {
  const hasRecursion = recursor !== undefined && config.recursors.length > 0;
  const context: ResolverContext = {
    config,
    zones: {
      domain: zoneLabels(config.domain),
      altDomain: zoneLabels(config.altDomain),
      datacenter: config.datacenter,
    },
    zone: zoneNames(config.domain),
    lookups,
    env,
    log,
    recursion: hasRecursion ? createRecursion(recursor, config, env, log) : undefined,
    rendered: new RenderedCache(),
    resolveHost: (host, type, depth) => resolveHost(active, host, type, depth),
  };
  const active: ResolverState = {
    context,
    writer,
    onLookup,
    names: new LruCache(MAX_CACHED_NAMES),
    srvNames: new LruCache(MAX_CACHED_NAMES),
  };
  return active;
}

/** A validated query and its source. */
interface IncomingQuery {
  readonly request: DnsRequest;
  readonly name: Name;
  readonly apex: Name | undefined;
  readonly transport: DnsTransport;
  readonly clientAddress: string;
  readonly query: Uint8Array;
}

function answerMessage(
  active: ResolverState,
  deps: DnsResolverDeps,
  query: Uint8Array,
  transport: DnsTransport,
  clientAddress: string,
  clientPort: number | undefined,
): MaybePromise<Uint8Array | undefined> {
  const validated = validateRequest(query);
  if (validated.verdict === 'drop') return undefined;
  if (validated.verdict === 'refuse') return validated.reply;
  const { request } = validated;
  const { name, target, apex } = parseNameCached(active, request);
  const incoming: IncomingQuery = { request, name, apex, transport, clientAddress, query };
  const isWatched = deps.onAnswered !== undefined || deps.log.isEnabled('DEBUG');
  const startedMs = isWatched ? deps.env.clock.monotonicMs() : 0;
  const answered = catchMaybe(
    () => answerTarget(active, incoming, target),
    (thrown) => {
      deps.log.error('failed to answer', { name: presentName(name.wire), error: textOf(thrown) });
      return replyTo(active, incoming, SERVFAIL_SECTIONS, FLAG_AA | recursionFlag(active), true, false);
    },
  );
  if (!isWatched) return answered;
  return chain(answered, (bytes) => {
    reportAnswered(deps, incoming, target.kind, startedMs, clientPort);
    return bytes;
  });
}

function reportAnswered(
  { env, log, onAnswered }: DnsResolverDeps,
  { request, name, clientAddress, transport }: IncomingQuery,
  kind: QueryTarget['kind'],
  startedMs: number,
  clientPort: number | undefined,
): void {
  const elapsedMs = env.clock.monotonicMs() - startedMs;
  // Exclude forwarded queries, whose latency is the upstream's.
  if (kind !== 'foreign') onAnswered?.(kind === 'reverse' ? 'ptr' : 'domain', elapsedMs);
  if (!log.isEnabled('DEBUG')) return;
  const host = clientAddress.includes(':') ? `[${clientAddress}]` : clientAddress;
  log.debug('request served from client', {
    name: presentName(name.wire),
    type: recordTypeName(request.type),
    class: recordClassName(request.questionClass),
    latency: `${(elapsedMs * 1000).toFixed(3)}µs`,
    client: clientPort === undefined ? clientAddress : `${host}:${clientPort}`,
    client_network: transport,
  });
}

function parseNameCached(active: ResolverState, request: DnsRequest): ParsedName {
  const names = request.type === TYPE_SRV ? active.srvNames : active.names;
  const cached = names.get(request.nameKey);
  if (cached !== undefined) return cached;
  const wire = request.question.slice(0, -4);
  const read = parseQueryName(wire, request.type, active.context.zones);
  names.set(request.nameKey, read);
  return read;
}

function answerTarget(
  active: ResolverState,
  incoming: IncomingQuery,
  target: QueryTarget,
): MaybePromise<Uint8Array | undefined> {
  const { request } = incoming;
  switch (target.kind) {
    case 'foreign':
      return active.context.recursion === undefined
        ? replyTo(active, incoming, REFUSED_SECTIONS, 0, false, false)
        : forward(active, incoming);
    case 'reverse':
      return chain(answerReverse(active.context, request.type, target.address), (sections) =>
        sections === undefined
          ? forward(active, incoming)
          : replyTo(active, incoming, sections, FLAG_AA | recursionFlag(active), true, false),
      );
    default: {
      const question: ZoneQuestion = {
        name: incoming.name,
        type: request.type,
        target,
        apex: incoming.apex,
        limits: limitsOf(active, incoming),
        hasEdns: request.edns !== undefined,
        clientAddress: addressOfSubnet(request.edns?.subnet) ?? incoming.clientAddress,
        depth: MAX_CNAME_DEPTH,
      };
      const write = (sections: Sections) => {
        const subject = active.onLookup && subjectOf(question);
        if (subject !== undefined) active.onLookup?.(subject, incoming.clientAddress, incoming.transport);
        return replyTo(
          active,
          incoming,
          sections,
          FLAG_AA | recursionFlag(active),
          true,
          target.kind === 'query',
        );
      };
      const sections = zoneSections(active, question);
      return isPromise(sections) ? sections.then(write) : write(sections);
    }
  }
}

/**
 * Forwards out-of-zone and unknown reverse names. Returns the upstream's reply unchanged, or SERVFAIL with RA
 * set.
 */
function forward(active: ResolverState, incoming: IncomingQuery): MaybePromise<Uint8Array> {
  const failure = () => replyTo(active, incoming, SERVFAIL_SECTIONS, FLAG_RA, true, false);
  const { recursion } = active.context;
  if (recursion === undefined) return failure();
  // TCP and HTTPS clients can receive answers that UDP would truncate.
  const transport = incoming.transport === 'udp' ? 'udp' : 'tcp';
  return recursion.forward(incoming.query, transport).then((reply) => reply ?? failure());
}

function replyTo(
  { writer, context }: ResolverState,
  { request, name, transport }: IncomingQuery,
  sections: Sections,
  extraFlags: number,
  echoesEdns: boolean,
  isForClient: boolean,
): Uint8Array {
  const form = replyForm(request, name, transport, !context.config.disableCompression);
  return writeReply(writer, form, sections, extraFlags, echoesEdns, isForClient);
}

function recursionFlag(active: ResolverState): number {
  return active.context.recursion === undefined ? 0 : FLAG_RA;
}

function limitsOf(active: ResolverState, { request, transport }: IncomingQuery) {
  const { edns } = request;
  const optBytes = edns === undefined ? 0 : 11 + (edns.subnet === undefined ? 0 : 24);
  return sizeLimits(transport, edns?.udpSize, optBytes, active.context.config);
}

function addressOfSubnet(subnet: ClientSubnet | undefined): string | undefined {
  return subnet === undefined || subnet.address.length === 0 ? undefined : formatIp(subnet.address);
}

function textOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
