/** Answers service and prepared-query lookups with address, SRV and CNAME records. */

import { chain, chainAll, type MaybePromise } from '../async/maybe-promise.ts';
import type { InstanceSummary } from '../catalog/instance-lists.ts';
import type { Random } from '../env.ts';
import { DurationSyntaxError, parseDurationMs } from '../formats/durations.ts';
import { plainAddress } from '../formats/ip.ts';
import { serviceTtlSeconds, ttlSeconds } from './config.ts';
import { isHealthy } from './health.ts';
import { type Admit, InstanceSampler } from './instance-sampler.ts';
import type { PreparedQueryAnswer, ServiceLookup } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import type { Name } from './name.ts';
import { inZone } from './queried-zone.ts';
import { selectionOf } from './record-selection.ts';
import { TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_CNAME, TYPE_SRV, TYPE_TXT } from './record-types.ts';
import { cnameRecord } from './records.ts';
import { type ResolverContext, soaOf, type ZoneQuestion } from './resolver-context.ts';
import { answered, nameError, noData, type Sections } from './sections.ts';
import type { Instance } from './service-instances.ts';
import { maxSendableAnswers } from './trimming.ts';

/** The maximum number of records per resolved host name without EDNS. */
const MAX_CHAIN_RECORDS = 5;
/** With EDNS Consul has no bound; an upstream's answer could fill the message. */
const MAX_CHAIN_RECORDS_EDNS = 64;
/** The maximum number of host names resolved per SRV question. Further targets get no address records. */
const MAX_HOSTS_RESOLVED = 32;

/** @param port the requested port name; instances without that port are omitted */
export function answerService(
  context: ResolverContext,
  question: ZoneQuestion,
  lookup: ServiceLookup,
  port?: string,
): MaybePromise<Sections> {
  const { config } = context;
  return chain(context.lookups.service(lookup), (entries) => {
    if (entries.length === 0) return nameError(soaOf(context));
    const ttl = serviceTtlSeconds(config, lookup.service);
    const name = ownName(context, question);
    const form = `${typeForm(question.type)} ${ttl} ${lookup.datacenter} ${port} ${name}`;
    const sampler = context.rendered.sampler(entries, form, () =>
      newSampler(context, question.type, name, entries, lookup.datacenter, ttl, (entry) => {
        if (!isHealthy(entry, config.onlyPassing)) return undefined;
        return port === undefined ? entry : atPort(entry, port);
      }),
    );
    return answerFromSampler(context, question, sampler, ttl, context.env.random);
  });
}

/** Returns the instance with the named port as its port, or undefined if it has no such port. */
function atPort(entry: InstanceSummary, name: string): InstanceSummary | undefined {
  const port = entry.Service.Ports?.find((each) => each.Name.toLowerCase() === name);
  if (port === undefined) return undefined;
  const { wan, ...tagged } = entry.Service.TaggedAddresses ?? {};
  // WAN port translation applies only to the default port.
  const TaggedAddresses = wan === undefined ? tagged : { ...tagged, wan: { ...wan, Port: 0 } };
  return { ...entry, Service: { ...entry.Service, TaggedAddresses, Port: port.Port } };
}

/** Preserves the result's order. The prepared query has already filtered by health. */
export function answerPreparedQuery(
  context: ResolverContext,
  question: ZoneQuestion,
  query: string,
  datacenter: string,
): MaybePromise<Sections> {
  const client = plainAddress(question.clientAddress);
  const selection = selectionOf(question.type, answerCount(context, question), context.config);
  return chain(context.lookups.preparedQuery(query, datacenter, client, selection), (answer) => {
    if (answer === undefined) return nameError(soaOf(context));
    const ttl = queryTtl(context, answer);
    const name = ownName(context, question);
    const sampler = newSampler(context, question.type, name, answer.nodes, answer.datacenter, ttl);
    return answerFromSampler(context, question, sampler, ttl, undefined);
  });
}

/** All query types that do not apply to services share one cache entry. */
function typeForm(type: number): number {
  const hasMeaning = [TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_SRV, TYPE_TXT].includes(type);
  return hasMeaning ? type : 0;
}

function newSampler(
  { config, zone }: ResolverContext,
  type: number,
  ownName: string,
  entries: readonly InstanceSummary[],
  datacenter: string,
  ttl: number,
  admit?: Admit,
): InstanceSampler {
  return new InstanceSampler(entries, { type, datacenter, ttl, config, zone, ownName }, admit);
}

function queryTtl({ config, log }: ResolverContext, answer: PreparedQueryAnswer): number {
  if (answer.ttl === '') return serviceTtlSeconds(config, answer.service);
  try {
    return ttlSeconds(parseDurationMs(answer.ttl));
  } catch (thrown) {
    if (!(thrown instanceof DurationSyntaxError)) throw thrown;
    log.warn('Failed to parse TTL for prepared query , ignoring', { ttl: answer.ttl });
    return 0;
  }
}

/** @param random undefined preserves the order */
function answerFromSampler(
  context: ResolverContext,
  question: ZoneQuestion,
  sampler: InstanceSampler,
  ttl: number,
  random: Random | undefined,
): MaybePromise<Sections> {
  const { limits, type } = question;
  const isSrv = type === TYPE_SRV;
  // Consul measures an answer that is limited by count in another way, so its size must not shorten the draw.
  const maxBytes = limits.maxAnswers === undefined ? limits.maxBytes : Number.POSITIVE_INFINITY;
  const sample = sampler.draw(answerCount(context, question), maxBytes, random);
  if (sample === undefined)
    return sampler.hasInstances() ? noData(soaOf(context)) : nameError(soaOf(context));
  const { instances, hasMore } = sample;
  const [first] = instances;
  // The limit on address records is no truncation.
  const isCut =
    hasMore && (isSrv || instances.length === 0 || instances.length !== context.config.aRecordLimit);
  const total = instances.length + Number(isCut);
  if (isSrv) return srvSections(context, question, instances, total, ttl);
  if (first?.kind === 'host') return aliasSections(context, question, first.host, ttl);
  const answers: ResourceRecord[] = [];
  for (const { answer } of instances) if (answer !== undefined) answers.push(answer);
  return { ...answered(answers), trim: { total, isSrv } };
}

/** An upper bound on the instances in the answer. */
function answerCount({ config }: ResolverContext, { limits, type }: ZoneQuestion): number {
  const isLimited = type !== TYPE_SRV && config.aRecordLimit > 0;
  return maxSendableAnswers(
    limits,
    isLimited ? config.aRecordLimit : Number.POSITIVE_INFINITY,
    type === TYPE_SRV,
  );
}

function aliasSections(
  context: ResolverContext,
  question: ZoneQuestion,
  host: Name,
  ttl: number,
): MaybePromise<Sections> {
  return chain(resolveHostRecords(context, question, host, ttl), (resolved) => {
    const records = [cnameRecord(undefined, ttl, host), ...resolved];
    return { ...answered(records), trim: { total: records.length, isSrv: false } };
  });
}

function srvSections(
  context: ResolverContext,
  question: ZoneQuestion,
  drawn: readonly Instance[],
  total: number,
  ttl: number,
): MaybePromise<Sections> {
  const resolvedHosts = resolveHosts(context, question, drawn, ttl);
  return chain(resolvedHosts, (resolved: ReadonlyMap<string, readonly ResourceRecord[]>) => {
    const answers: ResourceRecord[] = [];
    const additional: ResourceRecord[] = [];
    for (const instance of drawn) {
      if (instance.answer !== undefined) answers.push(instance.answer);
      if (instance.kind === 'address') additional.push(...instance.additional);
      else additional.push(...(resolved.get(instance.host.folded) ?? []), ...instance.texts);
    }
    return { ...answered(answers, additional), trim: { total, isSrv: true } };
  });
}

/** The queried name, moved to the primary zone in which answers are rendered. */
function ownName({ zone }: ResolverContext, { name, apex }: ZoneQuestion): string {
  return (apex === undefined ? name : inZone(name, apex, zone.apex)).folded;
}

/** Resolves the instances' host names. The result is keyed by case-folded name. */
function resolveHosts(
  context: ResolverContext,
  question: ZoneQuestion,
  instances: readonly Instance[],
  ttl: number,
): MaybePromise<Map<string, readonly ResourceRecord[]>> {
  const hosts = new Map<string, Name>();
  for (const instance of instances)
    if (instance.kind === 'host' && hosts.size < MAX_HOSTS_RESOLVED)
      hosts.set(instance.host.folded, instance.host);
  const found = [...hosts.values()].map((host) => resolveHostRecords(context, question, host, ttl));
  const byName = (records: readonly (readonly ResourceRecord[])[]) =>
    new Map([...hosts.keys()].map((key, i) => [key, records[i] ?? []]));
  return chainAll(found, byName);
}

/** Only CNAME, A and AAAA, with the TTL of the service. */
function resolveHostRecords(
  context: ResolverContext,
  question: ZoneQuestion,
  host: Name,
  ttl: number,
): MaybePromise<readonly ResourceRecord[]> {
  return chain(context.resolveHost(host, question.type, question.depth), (records) =>
    records
      .filter(({ type }) => type === TYPE_CNAME || type === TYPE_A || type === TYPE_AAAA)
      .slice(0, question.hasEdns ? MAX_CHAIN_RECORDS_EDNS : MAX_CHAIN_RECORDS)
      .map((record) => ({ ...record, ttl })),
  );
}
