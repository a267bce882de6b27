/** Answers node queries with address, CNAME and metadata TXT records. */

import { chain, isPromise, type MaybePromise } from '../async/maybe-promise.ts';
import type { NodeSummary } from '../catalog/instance-lists.ts';
import { parseIp } from '../formats/ip.ts';
import type { Node } from '../model/catalog.ts';
import { ttlSeconds } from './config.ts';
import type { ResourceRecord } from './message.ts';
import { type Name, nameFromText } from './name.ts';
import { TYPE_A, TYPE_AAAA, TYPE_ANY, TYPE_TXT } from './record-types.ts';
import { addressRecord, cnameRecord, nodeMetaRecords } from './records.ts';
import { type ResolverContext, soaOf, type ZoneQuestion } from './resolver-context.ts';
import { answered, EMPTY_SECTIONS, nameError, type Sections } from './sections.ts';
import { nodeAddress } from './translation.ts';

/** Query types that do not apply to nodes get an empty answer without a lookup. */
export function answerNode(
  context: ResolverContext,
  question: ZoneQuestion,
  node: string,
  datacenter: string,
): MaybePromise<Sections> {
  const { type } = question;
  if (type !== TYPE_A && type !== TYPE_AAAA && type !== TYPE_ANY && type !== TYPE_TXT) return EMPTY_SECTIONS;
  return chain(context.lookups.node(node, datacenter), (found) => {
    if (found === undefined) return nameError(soaOf(context));
    return context.rendered.node(found, type) ?? renderNode(context, question, found);
  });
}

/**
 * Returns a node's address records, or none if the address family differs from the query type. A host name
 * yields a CNAME followed by its resolved records.
 *
 * @param owner defaults to the question's name
 */
export function nodeAddressRecords(
  context: ResolverContext,
  node: NodeSummary,
  type: number,
  owner: Name | undefined,
  depth: number,
): MaybePromise<readonly ResourceRecord[]> {
  const ttl = ttlSeconds(context.config.nodeTtlMs);
  const address = nodeAddress(node, type, context.config);
  const ip = parseIp(address);
  if (ip !== undefined) {
    const isWanted = type === TYPE_ANY || type === (ip.length === 4 ? TYPE_A : TYPE_AAAA);
    return isWanted ? [addressRecord(owner, ttl, ip)] : [];
  }
  const host = nameFromText(address);
  if (host === undefined || host.suffixes.length === 0) return [];
  const cname = cnameRecord(owner, ttl, host);
  return chain(context.resolveHost(host, type, depth), (resolved) => [cname, ...resolved]);
}

function renderNode(context: ResolverContext, question: ZoneQuestion, node: Node): MaybePromise<Sections> {
  const { type } = question;
  const addresses =
    type === TYPE_TXT ? [] : nodeAddressRecords(context, node, type, undefined, question.depth);
  const withMeta = (records: readonly ResourceRecord[]): Sections => {
    const isMetaQueried = type === TYPE_ANY || type === TYPE_TXT;
    const isMetaWanted = isMetaQueried || context.config.enableAdditionalNodeMetaTxt;
    const texts = isMetaWanted
      ? nodeMetaRecords(undefined, ttlSeconds(context.config.nodeTtlMs), node.Meta)
      : [];
    const sections = isMetaQueried ? answered([...records, ...texts]) : answered(records, texts);
    const total = sections.answers.length;
    return total === 0 ? sections : { ...sections, trim: { total, isSrv: false } };
  };
  if (isPromise(addresses)) return addresses.then(withMeta);
  const sections = withMeta(addresses);
  // Do not cache CNAME answers: the target's addresses can change independently of the node.
  const isCacheable = !addresses.some((record) => record.rdata.kind === 'name');
  if (isCacheable) context.rendered.setNode(node, type, sections);
  return sections;
}
