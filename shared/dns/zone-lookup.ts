/** Dispatches in-zone queries to their lookup, trims the result and resolves CNAME targets. */

import { catchMaybe, chain, type MaybePromise } from '../async/maybe-promise.ts';
import type { Subject } from '../consumers/lookup.ts';
import { type ConsulError, toConsulError } from '../errors.ts';
import { logRetried } from '../failure-log.ts';
import type { ResourceRecord } from './message.ts';
import type { MessageWriter } from './message-writer.ts';
import { type Name, presentName } from './name.ts';
import { answerNode } from './node-answer.ts';
import { inQueriedZone } from './queried-zone.ts';
import { isInsideZones, parseQueryName } from './question-name.ts';
import { RCODE_NOTIMP, TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_AXFR, TYPE_NS, TYPE_SOA } from './record-types.ts';
import { writeSections } from './reply.ts';
import { type ResolverContext, soaOf, type ZoneQuestion } from './resolver-context.ts';
import { EMPTY_SECTIONS, nameError, noData, SERVFAIL_SECTIONS, type Sections } from './sections.ts';
import { answerPreparedQuery, answerService } from './service-answer.ts';
import { sizeLimits, trimSections } from './trimming.ts';
import { answerAddress, answerNs, answerSoa } from './zone-answer.ts';

/** The resolver context and a writer for measuring compressed sizes. */
export interface Zone {
  readonly context: ResolverContext;
  readonly writer: MessageWriter;
}

/** Builds the trimmed sections for an in-zone name. Lookup errors become response codes here. */
export function zoneSections(zone: Zone, question: ZoneQuestion): MaybePromise<Sections> {
  const { context } = zone;
  return catchMaybe(
    () =>
      chain(lookUp(context, question), (sections) =>
        trim(zone, question, toQueriedZone(context, question, sections)),
      ),
    (thrown) => toQueriedZone(context, question, sectionsOfError(context, toConsulError(thrown))),
  );
}

/** The service or prepared query that the question looks up, if any. */
export function subjectOf({ target, type }: ZoneQuestion): Subject | undefined {
  if (type === TYPE_SOA || type === TYPE_NS || type === TYPE_AXFR) return undefined;
  if (target.kind === 'query') return { kind: 'query', name: target.query, datacenter: target.datacenter };
  if (target.kind !== 'service') return undefined;
  return { kind: 'service', name: target.lookup.service, datacenter: target.lookup.datacenter };
}

function toQueriedZone(
  { zone }: ResolverContext,
  { apex, type }: ZoneQuestion,
  sections: Sections,
): Sections {
  if (apex === undefined) return sections;
  return inQueriedZone(sections, zone.apex, apex, type === TYPE_SOA || type === TYPE_NS);
}

function lookUp(context: ResolverContext, question: ZoneQuestion): MaybePromise<Sections> {
  if (question.type === TYPE_SOA) return answerSoa(context);
  if (question.type === TYPE_NS) return answerNs(context);
  if (question.type === TYPE_AXFR) return { ...EMPTY_SECTIONS, rcode: RCODE_NOTIMP };
  const { target } = question;
  switch (target.kind) {
    case 'service':
      return answerService(context, question, target.lookup, target.port);
    case 'node':
      return answerNode(context, question, target.node, target.datacenter);
    case 'query':
      return answerPreparedQuery(context, question, target.query, target.datacenter);
    case 'address':
      return answerAddress(context, question, target.label);
    case 'virtual':
    case 'peered':
    case 'enterprise':
      return chain(context.lookups.consul?.(), (consul) => {
        if (consul === undefined)
          return target.kind === 'virtual' ? EMPTY_SECTIONS : invalidName(context, question);
        // Consul may know the name, so it must not be denied.
        if (target.kind !== 'peered') return SERVFAIL_SECTIONS;
        const lookups = { ...context.lookups, ...consul.ofPeer(target.peer) };
        return lookUp({ ...context, lookups }, { ...question, target: target.target });
      });
    case 'invalid':
    case 'foreign':
    case 'reverse':
      return invalidName(context, question);
  }
}

function invalidName(context: ResolverContext, question: ZoneQuestion): Sections {
  context.log.warn('QName invalid', { qname: presentName(question.name.wire) });
  return nameError(soaOf(context));
}

function sectionsOfError(context: ResolverContext, error: ConsulError): Sections {
  if (error.code === 'no-path-to-datacenter' || error.code === 'not-found') return nameError(soaOf(context));
  logRetried(context.log, 'rpc error', error);
  return SERVFAIL_SECTIONS;
}

function trim(zone: Zone, question: ZoneQuestion, sections: Sections): Sections {
  if (sections.trim === undefined) return sections;
  const { context, writer } = zone;
  const { config } = context;
  const measure = {
    questionNameBytes: question.name.wire.length,
    compresses: !config.disableCompression,
    compressedSize(candidate: Sections) {
      const bytes = new Uint8Array(question.name.wire.length + 4);
      bytes.set(question.name.wire);
      writeSections(writer, 0, 0, { bytes, name: question.name }, true, candidate);
      return writer.length;
    },
  };
  const trimmed = trimSections(sections, question.limits, measure, config.enableTruncate);
  const isNothingLeft = trimmed.answers.length === 0 && trimmed.isTruncated !== true;
  return isNothingLeft ? toQueriedZone(context, question, noData(soaOf(context))) : trimmed;
}

/**
 * Resolves a CNAME target. Like Consul, this resolves in-zone names with an ANY query under UDP limits. That
 * returns only IPv6 for a dual-stack host, so the queried type is looked up separately if it is missing.
 * Failures yield no records.
 */
export function resolveHost(
  zone: Zone,
  host: Name,
  type: number,
  depth: number,
): MaybePromise<readonly ResourceRecord[]> {
  const { context } = zone;
  if (!isInsideZones(host.wire, context.zones)) return context.recursion?.addresses(host, type) ?? [];
  if (depth < 1) {
    context.log.error("Infinite recursion detected for name, won't perform any CNAME resolution.", {
      name: presentName(host.wire),
    });
    return [];
  }
  const recordsOf = (queryType: number): MaybePromise<readonly ResourceRecord[]> => {
    const question: ZoneQuestion = {
      ...parseQueryName(host.wire, queryType, context.zones),
      type: queryType,
      limits: sizeLimits('udp', undefined, 0, context.config),
      hasEdns: false,
      clientAddress: '',
      depth: depth - 1,
    };
    return chain(zoneSections(zone, question), ({ answers }) =>
      answers.map((record) => (record.owner === undefined ? { ...record, owner: host } : record)),
    );
  };
  const isAnswered = (records: readonly ResourceRecord[]) => records.some((record) => record.type === type);
  return chain(recordsOf(TYPE_ANY), (records) => {
    if ((type !== TYPE_A && type !== TYPE_AAAA) || records.length === 0 || isAnswered(records))
      return records;
    return chain(recordsOf(type), (ofType) => (isAnswered(ofType) ? ofType : records));
  });
}
