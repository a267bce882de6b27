/** The DNS resolver: parses a query, performs the lookup and encodes the reply. */

import type { Env } from '../env.ts';
import { formatIp } from '../ip.ts';
import type { Logger } from '../log.ts';
import { LruCache } from '../lru-cache.ts';
import { chain, isPromise, type MaybePromise } from '../maybe-promise.ts';
import { type Answering, MAX_CNAME_DEPTH, RenderedCache, type ZoneQuestion } from './answering.ts';
import type { DnsConfig } from './config.ts';
import type { ClientSubnet } from './edns.ts';
import { type DnsLookups, recoveringHere } from './lookups.ts';
import { FLAG_AA, FLAG_RA } from './message.ts';
import { MessageWriter } from './message-writer.ts';
import { type Name, presentName } from './name.ts';
import { type Asked, type AskedName, readAskedName, zoneLabels } from './question-name.ts';
import { recordClassName, recordTypeName, TYPE_SRV } from './record-types.ts';
import { zoneNames } from './records.ts';
import { createRecursion, type Recursor } from './recursion.ts';
import { replyForm, writeReply } from './reply.ts';
import { type DnsRequest, vetRequest } from './request.ts';
import { REFUSED_SECTIONS, SERVFAIL_SECTIONS, type Sections } from './sections.ts';
import { type DnsTransport, sizeLimits } from './trimming.ts';
import { answerReverse } from './zone-answer.ts';
import { resolveHost, zoneSections } from './zone-lookup.ts';

export interface DnsResolverDeps {
  readonly env: Env;
  readonly log: Logger;
  /** If absent, recursion is disabled regardless of the configuration. */
  readonly recursor?: Recursor | undefined;
  /** Called with every answered query about the zones or a reverse name, for telemetry. `elapsedMs` ≥ 0. */
  readonly onAnswered?: ((kind: 'domain' | 'ptr', elapsedMs: number) => void) | undefined;
}

export interface DnsResolver {
  /**
   * Answers one message. Only a lookup's `PassedOn` propagates; any other failure becomes SERVFAIL.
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
   * Whether the answer depends on the client, as for prepared queries. Shared caches must not store such
   * answers.
   */
  dependsOnClient(query: Uint8Array): boolean;
  /**
   * Applies a new configuration to subsequent queries.
   *
   * @throws RangeError if a domain is invalid; the current configuration stays in effect
   */
  reconfigure(config: DnsConfig): void;
}

/** Size of the parsed-name cache, which is cleared when full. */
const MAX_KEPT_NAMES = 4096;

/** @throws RangeError if a configured domain is invalid */
export function createResolver(config: DnsConfig, lookups: DnsLookups, deps: DnsResolverDeps): DnsResolver {
  const writer = new MessageWriter();
  let active = activate(config, lookups, deps, writer);
  return {
    answer: (query, transport, clientAddress, clientPort) =>
      answerMessage(active, deps, query, transport, clientAddress, clientPort),
    dependsOnClient(query) {
      const vetted = vetRequest(query);
      return vetted.verdict === 'answer' && askedName(active, vetted.request).asked.kind === 'query';
    },
    reconfigure(next) {
      active = activate(next, lookups, deps, writer);
    },
  };
}

/** The current configuration and its caches. */
interface Active {
  readonly answering: Answering;
  readonly writer: MessageWriter;
  /** Parsed names, keyed case-sensitively. SRV has a separate cache because its name grammar differs. */
  readonly names: LruCache<string, AskedName>;
  readonly srvNames: LruCache<string, AskedName>;
}

function activate(
  config: DnsConfig,
  lookups: DnsLookups,
  { env, log, recursor }: DnsResolverDeps,
  writer: MessageWriter,
): Active {
  const hasRecursion = recursor !== undefined && config.recursors.length > 0;
  const answering: Answering = {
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
  const active: Active = {
    answering,
    writer,
    names: new LruCache(MAX_KEPT_NAMES),
    srvNames: new LruCache(MAX_KEPT_NAMES),
  };
  return active;
}

/** A validated query and its source. */
interface Asking {
  readonly request: DnsRequest;
  readonly name: Name;
  readonly apex: Name | undefined;
  readonly transport: DnsTransport;
  readonly clientAddress: string;
  readonly query: Uint8Array;
}

function answerMessage(
  active: Active,
  deps: DnsResolverDeps,
  query: Uint8Array,
  transport: DnsTransport,
  clientAddress: string,
  clientPort: number | undefined,
): MaybePromise<Uint8Array | undefined> {
  const vetted = vetRequest(query);
  if (vetted.verdict === 'drop') return undefined;
  if (vetted.verdict === 'refuse') return vetted.reply;
  const { request } = vetted;
  const { name, asked, apex } = askedName(active, request);
  const asking: Asking = { request, name, apex, transport, clientAddress, query };
  const isWatched = deps.onAnswered !== undefined || deps.log.isEnabled('DEBUG');
  const startedMs = isWatched ? deps.env.clock.monotonicMs() : 0;
  const answered = recoveringHere(
    () => answerAsked(active, asking, asked),
    (thrown) => {
      deps.log.error('failed to answer', { name: presentName(name.wire), error: textOf(thrown) });
      return replyTo(active, asking, SERVFAIL_SECTIONS, FLAG_AA | recursionFlag(active), true, false);
    },
  );
  if (!isWatched) return answered;
  return chain(answered, (bytes) => {
    reportAnswered(deps, asking, asked.kind, startedMs, clientPort);
    return bytes;
  });
}

function reportAnswered(
  { env, log, onAnswered }: DnsResolverDeps,
  { request, name, clientAddress, transport }: Asking,
  kind: Asked['kind'],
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

function askedName(active: Active, request: DnsRequest): AskedName {
  const names = request.type === TYPE_SRV ? active.srvNames : active.names;
  const kept = names.get(request.nameKey);
  if (kept !== undefined) return kept;
  const wire = request.question.slice(0, -4);
  const read = readAskedName(wire, request.type, active.answering.zones);
  names.set(request.nameKey, read);
  return read;
}

function answerAsked(active: Active, asking: Asking, asked: Asked): MaybePromise<Uint8Array | undefined> {
  const { request } = asking;
  switch (asked.kind) {
    case 'foreign':
      return active.answering.recursion === undefined
        ? replyTo(active, asking, REFUSED_SECTIONS, 0, false, false)
        : forward(active, asking);
    case 'reverse':
      return chain(answerReverse(active.answering, request.type, asked.address), (sections) =>
        sections === undefined
          ? forward(active, asking)
          : replyTo(active, asking, sections, FLAG_AA | recursionFlag(active), true, false),
      );
    default: {
      const question: ZoneQuestion = {
        name: asking.name,
        type: request.type,
        asked,
        apex: asking.apex,
        limits: limitsOf(active, asking),
        hasEdns: request.edns !== undefined,
        clientAddress: addressOfSubnet(request.edns?.subnet) ?? asking.clientAddress,
        depth: MAX_CNAME_DEPTH,
      };
      const write = (sections: Sections) =>
        replyTo(active, asking, sections, FLAG_AA | recursionFlag(active), true, asked.kind === 'query');
      const sections = zoneSections(active, question);
      return isPromise(sections) ? sections.then(write) : write(sections);
    }
  }
}

/**
 * Forwards out-of-zone and unknown reverse names. Returns the upstream's reply unchanged, or SERVFAIL with RA
 * set.
 */
function forward(active: Active, asking: Asking): MaybePromise<Uint8Array> {
  const failure = () => replyTo(active, asking, SERVFAIL_SECTIONS, FLAG_RA, true, false);
  const { recursion } = active.answering;
  if (recursion === undefined) return failure();
  // TCP and HTTPS clients can receive answers that UDP would truncate.
  const transport = asking.transport === 'udp' ? 'udp' : 'tcp';
  return recursion.forward(asking.query, transport).then((reply) => reply ?? failure());
}

function replyTo(
  { writer, answering }: Active,
  { request, name, transport }: Asking,
  sections: Sections,
  extraFlags: number,
  echoesEdns: boolean,
  isForClient: boolean,
): Uint8Array {
  const form = replyForm(request, name, transport, !answering.config.disableCompression);
  return writeReply(writer, form, sections, extraFlags, echoesEdns, isForClient);
}

function recursionFlag(active: Active): number {
  return active.answering.recursion === undefined ? 0 : FLAG_RA;
}

function limitsOf(active: Active, { request, transport }: Asking) {
  const { edns } = request;
  const optBytes = edns === undefined ? 0 : 11 + (edns.subnet === undefined ? 0 : 24);
  return sizeLimits(transport, edns?.udpSize, optBytes, active.answering.config);
}

function addressOfSubnet(subnet: ClientSubnet | undefined): string | undefined {
  return subnet === undefined || subnet.address.length === 0 ? undefined : formatIp(subnet.address);
}

function textOf(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}
