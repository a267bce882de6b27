/** Dispatches in-zone queries to their lookup, trims the result and resolves CNAME targets. */

import { type ConsulError, toConsulError } from '../errors.ts';
import { chain, type MaybePromise } from '../maybe-promise.ts';
import { type Answering, soaOf, type ZoneQuestion } from './answering.ts';
import { inAskedZone } from './asked-zone.ts';
import { recoveringHere } from './lookups.ts';
import type { ResourceRecord } from './message.ts';
import type { MessageWriter } from './message-writer.ts';
import { type Name, presentName } from './name.ts';
import { answerNode } from './node-answer.ts';
import { isInsideZones, readAskedName } from './question-name.ts';
import { RCODE_NOTIMP, TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_AXFR, TYPE_NS, TYPE_SOA } from './record-types.ts';
import { writeSections } from './reply.ts';
import { EMPTY_SECTIONS, nameError, noData, SERVFAIL_SECTIONS, type Sections } from './sections.ts';
import { answerPreparedQuery, answerService } from './service-answer.ts';
import { sizeLimits, trimSections } from './trimming.ts';
import { answerAddress, answerNs, answerSoa } from './zone-answer.ts';

/** The resolver context and a writer for measuring compressed sizes. */
export interface Zone {
  readonly answering: Answering;
  readonly writer: MessageWriter;
}

/** Builds the trimmed sections for an in-zone name. Lookup errors become response codes here. */
export function zoneSections(zone: Zone, question: ZoneQuestion): MaybePromise<Sections> {
  const { answering } = zone;
  return recoveringHere(
    () =>
      chain(lookUp(answering, question), (sections) =>
        cut(zone, question, asAsked(answering, question, sections)),
      ),
    (thrown) => asAsked(answering, question, sectionsOfError(answering, toConsulError(thrown))),
  );
}

function asAsked({ zone }: Answering, { apex, type }: ZoneQuestion, sections: Sections): Sections {
  if (apex === undefined) return sections;
  return inAskedZone(sections, zone.apex, apex, type === TYPE_SOA || type === TYPE_NS);
}

function lookUp(answering: Answering, question: ZoneQuestion): MaybePromise<Sections> {
  if (question.type === TYPE_SOA) return answerSoa(answering);
  if (question.type === TYPE_NS) return answerNs(answering);
  if (question.type === TYPE_AXFR) return { ...EMPTY_SECTIONS, rcode: RCODE_NOTIMP };
  const { asked } = question;
  switch (asked.kind) {
    case 'service':
      return answerService(answering, question, asked.lookup, asked.port);
    case 'node':
      return answerNode(answering, question, asked.node, asked.datacenter);
    case 'query':
      return answerPreparedQuery(answering, question, asked.query, asked.datacenter);
    case 'address':
      return answerAddress(answering, question, asked.label);
    case 'virtual':
      return EMPTY_SECTIONS;
    case 'invalid':
    case 'foreign':
    case 'reverse':
      answering.log.warn('QName invalid', { qname: presentName(question.name.wire) });
      return nameError(soaOf(answering));
  }
}

function sectionsOfError(answering: Answering, error: ConsulError): Sections {
  if (error.code === 'no-path-to-datacenter' || error.code === 'not-found')
    return nameError(soaOf(answering));
  answering.log.error('rpc error', { error: error.message });
  return SERVFAIL_SECTIONS;
}

function cut(zone: Zone, question: ZoneQuestion, sections: Sections): Sections {
  if (sections.trim === undefined) return sections;
  const { answering, writer } = zone;
  const { config } = answering;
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
  return isNothingLeft ? asAsked(answering, question, noData(soaOf(answering))) : trimmed;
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
  const { answering } = zone;
  if (!isInsideZones(host.wire, answering.zones)) return answering.recursion?.addresses(host, type) ?? [];
  if (depth < 1) {
    answering.log.error("Infinite recursion detected for name, won't perform any CNAME resolution.", {
      name: presentName(host.wire),
    });
    return [];
  }
  const ask = (asked: number): MaybePromise<readonly ResourceRecord[]> => {
    const question: ZoneQuestion = {
      ...readAskedName(host.wire, asked, answering.zones),
      type: asked,
      limits: sizeLimits('udp', undefined, 0, answering.config),
      hasEdns: false,
      clientAddress: '',
      depth: depth - 1,
    };
    return chain(zoneSections(zone, question), ({ answers }) =>
      answers.map((record) => (record.owner === undefined ? { ...record, owner: host } : record)),
    );
  };
  const isAnswered = (records: readonly ResourceRecord[]) => records.some((record) => record.type === type);
  return chain(ask(TYPE_ANY), (records) => {
    if ((type !== TYPE_A && type !== TYPE_AAAA) || records.length === 0 || isAnswered(records))
      return records;
    return chain(ask(type), (ofType) => (isAnswered(ofType) ? ofType : records));
  });
}
