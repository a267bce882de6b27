/** Derives definitions and rows for cloning, merging and bulk edits. */

import { COLUMNS, type Row } from '../../../shared/apply/row.ts';
import { MAX_WEIGHT } from '../../../shared/catalog/weights.ts';
import { withOwner } from '../../../shared/instances/canonical-definition.ts';
import { movedTarget } from '../../../shared/instances/check-targets.ts';
import { checksOf, type ServiceDefinition } from '../../../shared/model/definitions.ts';

/** A clone has no owner, who would prune it, and none of the original's check IDs or its sidecar port. */
export function cloneOf(original: ServiceDefinition, ID: string): ServiceDefinition {
  const checks = (service: Pick<ServiceDefinition, 'Checks'>) =>
    checksOf(service).map(({ CheckID: _, ...check }) => check);
  const { Connect } = original;
  const { Port: _, ...sidecar } = Connect?.SidecarService ?? {};
  return {
    ...withOwner(original, ''),
    ID,
    Checks: checks(original),
    ...(Connect?.SidecarService && {
      Connect: { ...Connect, SidecarService: { ...sidecar, Checks: checks(sidecar) } },
    }),
  };
}

/** The instance's share of traffic while it is passing. */
export function weightOf({ Weights }: ServiceDefinition): number {
  return Weights?.Passing ?? 1;
}

/** @param text '' keeps the weight */
export function weightProblem(text: string): string | undefined {
  const isValid = text === '' || (/^\d+$/.test(text) && Number(text) >= 1 && Number(text) <= MAX_WEIGHT);
  return isValid ? undefined : `${JSON.stringify(text)} is not a whole number from 1 to ${MAX_WEIGHT}`;
}

/**
 * A warning never raises an instance's share, so a higher warning weight is lowered with the weight.
 *
 * @param text a weight without a `weightProblem`
 */
export function withWeight(definition: ServiceDefinition, text: string): ServiceDefinition {
  const Passing = Number(text);
  if (text === '' || Passing === weightOf(definition)) return definition;
  return {
    ...definition,
    Weights: { Passing, Warning: Math.min(definition.Weights?.Warning ?? 1, Passing) },
  };
}

/** The check cells of `before`, with its address and port replaced by those of `after`. */
export function retargetedChecks(before: Row, after: Row): Pick<Row, 'check.http' | 'check.tcp'> {
  const endpointOf = ({ address, port }: Row) => ({ Address: address, Port: Number(port) });
  const moved = (target: string) => movedTarget(target, endpointOf(before), endpointOf(after));
  return { 'check.http': moved(before['check.http']), 'check.tcp': moved(before['check.tcp']) };
}

/** A three-way merge in which `mine` wins for every cell that it changed. */
export function mergeRows(base: Row, mine: Row, theirs: Row): Row {
  const changed = COLUMNS.filter((column) => mine[column] !== base[column]).map((column) => [
    column,
    mine[column],
  ]);
  const meta = Object.keys({ ...theirs.meta, ...mine.meta }).flatMap((key) => {
    const value = (mine.meta[key] === base.meta[key] ? theirs : mine).meta[key];
    return value === undefined ? [] : [[key, value]];
  });
  return { ...theirs, ...Object.fromEntries(changed), meta: Object.fromEntries(meta) };
}
