/** Answers service and prepared-query lookups with address, SRV and CNAME records. */

import { chain, chainAll, type MaybePromise } from '../async/maybe-promise.ts';
import type { Random } from '../env.ts';
import { DurationSyntaxError, parseDurationMs } from '../formats/durations.ts';
import { plainAddress } from '../formats/ip.ts';
import type { HealthEntry } from '../model/catalog.ts';
import { serviceTtlSeconds, ttlSeconds } from './config.ts';
import { isHealthy } from './health.ts';
import { nearbyInstances } from './locality.ts';
import type { PreparedQueryAnswer, ServiceLookup } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import type { Name } from './name.ts';
import { inZone } from './queried-zone.ts';
import { TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_CNAME, TYPE_SRV, TYPE_TXT } from './record-types.ts';
import { cnameRecord } from './records.ts';
import { type ResolverContext, soaOf, type ZoneQuestion } from './resolver-context.ts';
import { answered, nameError, noData, type Sections } from './sections.ts';
import {
  type HostInstance,
  type Instance,
  type InstanceSampler,
  renderInstances,
} from './service-instances.ts';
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
    const form = `service ${typeForm(question.type)} ${ttl} ${lookup.datacenter} ${port}`;
    const sampler = context.rendered.sampler(entries, form, () => {
      const healthy = entries.filter((entry) => isHealthy(entry, config.onlyPassing));
      const matching = port === undefined ? healthy : healthy.flatMap((entry) => atPort(entry, port));
      return renderSampler(context, question.type, matching, lookup.datacenter, ttl);
    });
    return answerFromSampler(context, question, sampler, ttl, context.env.random);
  });
}

/** Returns the instance with the named port as its port, or [] if it has no such port. */
function atPort(entry: HealthEntry, name: string): HealthEntry[] {
  const port = entry.Service.Ports?.find((each) => each.Name.toLowerCase() === name);
  if (port === undefined) return [];
  const { wan, ...tagged } = entry.Service.TaggedAddresses ?? {};
  // WAN port translation applies only to the default port.
  const TaggedAddresses = wan === undefined ? tagged : { ...tagged, wan: { ...wan, Port: 0 } };
  return [{ ...entry, Service: { ...entry.Service, TaggedAddresses, Port: port.Port } }];
}

/** Preserves the result's order. The prepared query has already filtered by health. */
export function answerPreparedQuery(
  context: ResolverContext,
  question: ZoneQuestion,
  query: string,
  datacenter: string,
): MaybePromise<Sections> {
  const client = plainAddress(question.clientAddress);
  return chain(context.lookups.preparedQuery(query, datacenter, client), (answer) => {
    if (answer === undefined) return nameError(soaOf(context));
    const ttl = queryTtl(context, answer);
    const form = `query ${typeForm(question.type)} ${ttl} ${answer.datacenter}`;
    const sampler = context.rendered.sampler(answer.nodes, form, () =>
      renderSampler(context, question.type, answer.nodes, answer.datacenter, ttl),
    );
    return answerFromSampler(context, question, sampler, ttl, undefined);
  });
}

/** All query types that do not apply to services share one cache entry. */
function typeForm(type: number): number {
  const hasMeaning = [TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_SRV, TYPE_TXT].includes(type);
  return hasMeaning ? type : 0;
}

/** Renders the nearest group of instances that has records of the queried type. */
function renderSampler(
  { config, zone }: ResolverContext,
  type: number,
  entries: readonly HealthEntry[],
  datacenter: string,
  ttl: number,
): InstanceSampler {
  const rendering = { type, datacenter, ttl, config, zone };
  for (const nearby of nearbyInstances(entries, config)) {
    const sampler = renderInstances(nearby, rendering);
    if (sampler.distinct > 0) return sampler;
  }
  return renderInstances(entries, rendering);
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
  if (sampler.given === 0) return nameError(soaOf(context));
  if (question.type === TYPE_SRV) return srvSections(context, question, sampler, ttl, random);
  if (sampler.hosts > 0) return mixedSections(context, question, sampler, ttl, random);
  const limit = context.config.aRecordLimit;
  const total = limit > 0 ? Math.min(limit, sampler.distinct) : sampler.distinct;
  if (total === 0) return noData(soaOf(context));
  const answers: ResourceRecord[] = [];
  for (const instance of sampler.draw(maxSendableAnswers(question.limits, total, false), random))
    if (instance.answer !== undefined) answers.push(instance.answer);
  return { ...answered(answers), trim: { total, isSrv: false } };
}

/** IP addresses take precedence over host names. If there are only host names, one is chosen and resolved. */
function mixedSections(
  context: ResolverContext,
  question: ZoneQuestion,
  sampler: InstanceSampler,
  ttl: number,
  random: Random | undefined,
): MaybePromise<Sections> {
  const limit = context.config.aRecordLimit > 0 ? context.config.aRecordLimit : Number.POSITIVE_INFINITY;
  const answers: ResourceRecord[] = [];
  const seen = new Set<number>();
  const queriedName = ownName(context, question);
  let firstHost: HostInstance | undefined;
  for (const drawn of sampler.all(random)) {
    const instance = effectiveInstance(drawn, queriedName);
    if (instance === undefined || seen.has(instance.id)) continue;
    seen.add(instance.id);
    if (instance.kind === 'host') firstHost ??= instance;
    else answers.push(instance.answer);
    if (answers.length >= limit) break;
  }
  if (answers.length > 0) return { ...answered(answers), trim: { total: answers.length, isSrv: false } };
  if (firstHost === undefined) return noData(soaOf(context));
  const cname = cnameRecord(undefined, ttl, firstHost.host);
  return chain(resolveHostRecords(context, question, firstHost.host, ttl), (resolved) => {
    const records = [cname, ...resolved];
    return { ...answered(records), trim: { total: records.length, isSrv: false } };
  });
}

function srvSections(
  context: ResolverContext,
  question: ZoneQuestion,
  sampler: InstanceSampler,
  ttl: number,
  random: Random | undefined,
): MaybePromise<Sections> {
  const count = maxSendableAnswers(question.limits, sampler.distinct, true);
  const queriedName = ownName(context, question);
  const drawn = sampler
    .draw(count, random)
    .map((instance) => effectiveInstance(instance, queriedName))
    .filter((instance) => instance !== undefined);
  const total = count < sampler.distinct ? sampler.distinct : drawn.length;
  if (total === 0) return noData(soaOf(context));
  const resolvedHosts = sampler.hosts === 0 ? new Map() : resolveHosts(context, question, drawn, ttl);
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

/** If a service's address is the queried name itself, use its node's address to avoid a CNAME loop. */
function effectiveInstance(instance: Instance, queriedName: string): Instance | undefined {
  if (instance.kind === 'address' || !instance.mayBeOwnName) return instance;
  return instance.host.folded === queriedName ? instance.ownNode : instance;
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
