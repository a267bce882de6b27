/** Answers node queries with address, CNAME and metadata TXT records. */

import { parseIp } from '../ip.ts';
import { chain, isPromise, type MaybePromise } from '../maybe-promise.ts';
import type { Node } from '../model/catalog.ts';
import { type Answering, soaOf, type ZoneQuestion } from './answering.ts';
import { ttlSeconds } from './config.ts';
import type { ResourceRecord } from './message.ts';
import { type Name, nameFromText } from './name.ts';
import { TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_TXT } from './record-types.ts';
import { addressRecord, cnameRecord, nodeMetaRecords } from './records.ts';
import { answered, EMPTY_SECTIONS, nameError, type Sections } from './sections.ts';
import { nodeAddress } from './translation.ts';

/** Query types that do not apply to nodes get an empty answer without a lookup. */
export function answerNode(
  answering: Answering,
  question: ZoneQuestion,
  node: string,
  datacenter: string,
): MaybePromise<Sections> {
  const { type } = question;
  if (type !== TYPE_A && type !== TYPE_AAAA && type !== TYPE_ANY && type !== TYPE_TXT) return EMPTY_SECTIONS;
  return chain(answering.lookups.node(node, datacenter), (found) => {
    if (found === undefined) return nameError(soaOf(answering));
    return answering.rendered.node(found, type) ?? renderNode(answering, question, found);
  });
}

/**
 * Returns a node's address records, or none if the address family differs from the query type. A host name
 * yields a CNAME followed by its resolved records.
 *
 * @param owner defaults to the question's name
 */
export function nodeAddressRecords(
  answering: Answering,
  node: Node,
  type: number,
  owner: Name | undefined,
  depth: number,
): MaybePromise<readonly ResourceRecord[]> {
  const ttl = ttlSeconds(answering.config.nodeTtlMs);
  const address = nodeAddress(node, type, answering.config);
  const ip = parseIp(address);
  if (ip !== undefined) {
    const isWanted = type === TYPE_ANY || type === (ip.length === 4 ? TYPE_A : TYPE_AAAA);
    return isWanted ? [addressRecord(owner, ttl, ip)] : [];
  }
  const host = nameFromText(address);
  if (host === undefined || host.suffixes.length === 0) return [];
  const cname = cnameRecord(owner, ttl, host);
  return chain(answering.resolveHost(host, type, depth), (behind) => [cname, ...behind]);
}

function renderNode(answering: Answering, question: ZoneQuestion, node: Node): MaybePromise<Sections> {
  const { type } = question;
  const addresses =
    type === TYPE_TXT ? [] : nodeAddressRecords(answering, node, type, undefined, question.depth);
  const withMeta = (records: readonly ResourceRecord[]): Sections => {
    const isMetaAsked = type === TYPE_ANY || type === TYPE_TXT;
    const isMetaWanted = isMetaAsked || answering.config.enableAdditionalNodeMetaTxt;
    const texts = isMetaWanted
      ? nodeMetaRecords(undefined, ttlSeconds(answering.config.nodeTtlMs), node.Meta)
      : [];
    const sections = isMetaAsked ? answered([...records, ...texts]) : answered(records, texts);
    const total = sections.answers.length;
    return total === 0 ? sections : { ...sections, trim: { total, isSrv: false } };
  };
  if (isPromise(addresses)) return addresses.then(withMeta);
  const sections = withMeta(addresses);
  // Do not cache CNAME answers: the target's addresses can change independently of the node.
  const isLasting = !addresses.some((record) => record.rdata.kind === 'name');
  if (isLasting) answering.rendered.keepNode(node, type, sections);
  return sections;
}
