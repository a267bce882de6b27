/** Finds what an operator should learn of a resolution: a refusal, or the replacement of a running instance. */

import { isOtherHost } from '../../../shared/instances/mistakes.ts';
import type { ConflictReason } from '../../../shared/model/id-conflicts.ts';
import { has, writing } from '../../acl/caller.ts';
import { passes } from '../../state/catalog/checks.ts';
import { compoundKey, nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import type { Sources } from './copies.ts';
import { Conflict, type Copy, type Question } from './question.ts';
import type { Resolution } from './resolve.ts';

export interface Incident extends Pick<Question, 'caller' | 'id' | 'kind'> {
  readonly reason: ConflictReason;
  /** Whoever may read all of these may learn of it. */
  readonly services: readonly string[];
  /** The address of the replaced instance. */
  readonly former?: string;
}

export function incidentOf(
  { caller, tables }: Pick<Sources, 'caller' | 'tables'>,
  question: Question,
  copies: readonly Copy[],
  resolution: Resolution,
): Incident | undefined {
  const { claims = [], isExact, registration } = question;
  const incident = (reason: ConflictReason, about: readonly Copy[]): Incident | undefined => {
    // A registration can be refused before it is authorized.
    if (registration && !has(caller, writing('service', registration.Service))) return undefined;
    const names = [registration?.Service ?? '', ...about.map(({ instance }) => instance.Service)];
    // A node's check has no service ID.
    const subject = question.id === '' ? { kind: 'check' as const, id: claims[0]?.id ?? '' } : question;
    const services = [...new Set(names.filter(Boolean))].sort();
    return { reason, kind: subject.kind, id: subject.id, caller: question.caller, services };
  };
  if (resolution.kind === 'refused') {
    const { error } = resolution;
    const about = question.id === '' ? claims.flatMap(({ holders }) => holders) : copies;
    return error instanceof Conflict
      ? incident(
          error.reason,
          about.filter(({ denial }) => !denial),
        )
      : undefined;
  }
  if (registration === undefined || isExact) return undefined;
  const { agents, dropped, floating, retired } = resolution;
  const replaced = [...(floating ? [floating] : []), ...agents, ...dropped, ...retired].find(
    (copy) => isOtherHost(copy.address, registration.Address) && isPassing(tables, copy),
  );
  const found = replaced && incident('replaced', [replaced]);
  return found && { ...found, former: replaced.address };
}

function isPassing({ instances, nodes }: Tables, { id, node }: Copy): boolean {
  const checks = instances.get(compoundKey(nameKey(node), nameKey(id)))?.checks;
  return checks !== undefined && [...checks, ...(nodes.get(nameKey(node))?.checks ?? [])].every(passes);
}
