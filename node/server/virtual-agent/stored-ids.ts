/** Rewrites a change to a floating service with the IDs that it has resolved to, and notes which of them are shared. */

import { identifiedChecks } from '../../../shared/instances/canonical-definition.ts';
import { quoted } from '../../../shared/instances/passwords.ts';
import { type CheckDefinition, checksOf } from '../../../shared/model/definitions.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { InstanceChange } from '../../rpc/virtual-agent-messages.ts';
import type { Origin } from '../../state/records.ts';
import type { Decision } from './command.ts';
import type { Sources } from './copies.ts';
import { predecessorsAfter, shares, storedCheckId } from './identity.ts';
import { type Copy, inState, type Question } from './question.ts';
import { resolveReference } from './references.ts';
import type { Meant } from './resolve.ts';

interface Stored {
  readonly change: InstanceChange;
  /** Set if a registration's ID is derived. */
  readonly storedId?: string | undefined;
  readonly origin?: Omit<Origin, 'index'> | undefined;
  readonly sharing: Required<Pick<Decision, 'retired' | 'shared'>> & { readonly warnings: readonly string[] };
}

export function withStoredIds(
  sources: Sources,
  change: InstanceChange,
  question: Question,
  meant: Meant,
): Stored {
  const { floating, id, namesakes, retired } = meant;
  const shared: { serviceId: string; item: string }[] = [];
  const share = (
    kind: Question['kind'],
    requested: string,
    serviceId: string,
    others: readonly Copy[],
  ): void => {
    const item = itemKey(kind, requested);
    const unmarked = inState(others, 'floating').filter(
      (copy) => !copy.denial && !shares(copy, { id: requested, kind }),
    );
    for (const each of [serviceId, ...unmarked.map(({ instance }) => instance.ID)])
      shared.push({ serviceId: each, item });
  };
  const suffix = id.startsWith(`${question.id}@`) ? id.slice(question.id.length + 1) : undefined;
  const withStoredAlias = aliasResolver(sources, question, meant);
  const stored = <Check extends CheckDefinition>(
    given: Check,
    requested: string | undefined,
    serviceId = id,
  ): Check => {
    const check = withStoredAlias(given);
    const claim = question.claims?.find((each) => each.id === requested);
    if (claim === undefined) return check;
    // A restored definition has its stored IDs, so only their present holders are in its way.
    const holders = claim.holders.filter(
      (copy) => !question.isExact || copy.id === claim.id || copy.instance.ID === serviceId,
    );
    const CheckID = storedCheckId({ ...claim, holders }, serviceId, suffix ?? serviceId);
    if (CheckID !== claim.id) share('check', claim.id, serviceId, claim.holders);
    return CheckID === claim.id ? check : { ...check, CheckID };
  };
  const sharing = { shared, retired: retired.map((copy) => copy.id), warnings: [] };

  switch (change.kind) {
    case 'patch':
      return { change: { ...change, update: { ...change.update, id } }, sharing };
    case 'add-check': {
      const { CheckID, Name } = change.check;
      return {
        change: { ...change, check: { ...stored(change.check, CheckID ?? Name), ServiceID: id } },
        sharing,
      };
    }
    case 'register':
      break;
    default:
      return { change: { ...change, id }, sharing };
  }

  let { definition } = change;
  const named = identifiedChecks(definition);
  const Checks = named.map((check) => stored(check, check.CheckID));
  if (suffix !== undefined || Checks.some((check, at) => check !== named[at])) {
    const { Check: _, ...rest } = definition;
    definition = { ...rest, ID: id, Checks };
  }
  const sidecar = definition.Connect?.SidecarService;
  if (sidecar && checksOf(sidecar).some(({ AliasService, CheckID }) => CheckID || AliasService)) {
    const { Check: _, ...rest } = sidecar;
    const own = checksOf(sidecar).map((check) => stored(check, check.CheckID, sidecarIdOf(id)));
    definition = {
      ...definition,
      Connect: { ...definition.Connect, SidecarService: { ...rest, Checks: own } },
    };
  }
  if (suffix !== undefined || namesakes.length > 0) share('service', question.id, id, namesakes);

  const predecessors = predecessorsAfter(question, [...(floating ? [floating] : []), ...meant.dropped]);
  const { sharedIds } = floating?.origin ?? {};
  // An edit does not make the instance its editor's.
  const isEdit = question.isExact && floating !== undefined;
  const origin = isEdit
    ? undefined
    : {
        caller: question.caller,
        ...(sharedIds && { sharedIds }),
        ...(predecessors.length > 0 && { predecessors }),
      };
  const warnings = [
    ...(suffix !== undefined && floating === undefined
      ? [
          `Another host has the ID ${JSON.stringify(question.id)}, so this instance is stored as ${JSON.stringify(id)}. Requests from its host can use either.`,
        ]
      : []),
    ...retired.map(
      (copy) => `This registration has replaced ${JSON.stringify(copy.id)} at ${quoted(copy.address)}.`,
    ),
  ];
  const storedId = suffix === undefined ? undefined : id;
  return { change: { ...change, definition }, storedId, origin, sharing: { ...sharing, warnings } };
}

/** A local alias means the target on its instance's host, or else the caller's. Each target is resolved once. */
function aliasResolver(
  sources: Sources,
  question: Question,
  { floating, id }: Meant,
): <Check extends CheckDefinition>(check: Check) => Check {
  const host = question.registration?.Address ?? floating?.address ?? '';
  const storedIds = new Map([[question.id, id]]);
  const targetAt = (named: string, address: string) => {
    const target = resolveReference(sources, { kind: 'service', id: named }, address);
    return target?.kind === 'meant' ? target.id : undefined;
  };
  return (check) => {
    const { AliasNode, AliasService: named } = check;
    if (!named || AliasNode || question.isExact) return check;
    const stored = storedIds.get(named) ?? targetAt(named, host) ?? targetAt(named, question.caller) ?? named;
    storedIds.set(named, stored);
    return stored === named ? check : { ...check, AliasService: stored };
  };
}
