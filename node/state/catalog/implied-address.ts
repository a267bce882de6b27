/** A floating service with a port but no address means its first agent's machine. It keeps that address when it leaves. */

import type { FloatingPart } from '../../../shared/model/floating.ts';
import { clusterLevel } from '../cluster-level.ts';
import { nameKey } from '../collections/byte-text.ts';
import type { FloatingRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { updatedService } from './service-update.ts';

/** Undefined unless the service has got its address in this way, and still has it. */
export function impliedAddressOf({ impliedAddress, parts }: FloatingRecord): string | undefined {
  return parts.some(({ service }) => service.Address === impliedAddress) ? impliedAddress : undefined;
}

/**
 * @param before the placement that `record` replaces
 * @param isNodeRemoved the catalog is about to forget the address of its node
 */
export function withImpliedAddress(
  tables: Tables,
  record: FloatingRecord,
  before: FloatingRecord | undefined,
  isNodeRemoved = false,
): FloatingRecord {
  if (before === undefined || clusterLevel(tables) < 11) return record;
  const machineOf = ({ node }: FloatingRecord) => tables.nodes.get(nameKey(node))?.node.Address;
  const isLeaving =
    before.parts.some(lacksAddress) && (isNodeRemoved || machineOf(before) !== machineOf(record));
  const Address = isLeaving ? machineOf(before) : impliedAddressOf(before);
  if (!Address) return record;
  const update = { id: record.id, patch: { Address }, addTags: [], removeTags: [] };
  const parts = record.parts.map((part) =>
    lacksAddress(part) ? { ...part, service: updatedService(part.service, update) } : part,
  );
  return { ...record, parts, impliedAddress: Address };
}

function lacksAddress({ service }: FloatingPart): boolean {
  return service.Address === '' && Boolean(service.Port);
}
