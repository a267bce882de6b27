/** An edit of an instance is a difference from the definition that its form showed. Everything else stays. */

import {
  type CellProblem,
  cellProblem,
  DEFAULT_INTERVAL,
  definitionOfRow,
  formatTags,
  parseIntervalNs,
  parseTags,
  type Row,
  rowId,
  rowOf,
  rowProblems,
} from '../../../shared/apply/row.ts';
import { MAX_WEIGHT } from '../../../shared/catalog/weights.ts';
import { formatDurationNs } from '../../../shared/formats/durations.ts';
import { identifiedChecks, ownerOf, withOwner } from '../../../shared/instances/canonical-definition.ts';
import { endpointOf, NETWORK_TARGETS, withMovedChecks } from '../../../shared/instances/check-targets.ts';
import { staysBehind } from '../../../shared/instances/machine-checks.ts';
import { dnsNameWarning } from '../../../shared/instances/mistakes.ts';
import { parseStatusCodes, withStatusCodes } from '../../../shared/instances/status-codes.ts';
import { type CheckDefinition, checksOf, type ServiceDefinition } from '../../../shared/model/definitions.ts';

export type Pairs = readonly (readonly [key: string, value: string])[];
type Fields = Readonly<Record<string, string>>;

export interface Edit {
  readonly base: ServiceDefinition;
  /** The new text of some of `fieldsOf(base)`. */
  readonly fields: Fields;
  /** All of Meta, once it has been touched. */
  readonly meta?: Pairs;
}

/** A check that the form shows. Its fields are `NAME.target`, `NAME.interval` and, for HTTP, `NAME.status_codes`. */
export interface CheckSlot {
  readonly name: string;
  readonly kind: (typeof NETWORK_TARGETS)[number];
  /** Undefined for the blank slot that adds a check. */
  readonly check?: CheckDefinition & { readonly CheckID: string };
}

/** Every network check, and a blank slot each for HTTP and TCP if there is none. */
export function checkSlots(definition: ServiceDefinition): CheckSlot[] {
  const checks = identifiedChecks(definition);
  return NETWORK_TARGETS.flatMap((kind): CheckSlot[] => {
    const own = checks.filter((check) => check[kind]);
    if (own.length > 0) return own.map((check) => ({ name: `check.${check.CheckID}`, kind, check }));
    return kind === 'HTTP' || kind === 'TCP' ? [{ name: kind.toLowerCase(), kind }] : [];
  });
}

export function fieldsOf(definition: ServiceDefinition): Fields {
  const { name, id, address, port, tags } = rowOf(definition);
  const { Passing = 1, Warning = 1 } = definition.Weights ?? {};
  const ofChecks = checkSlots(definition).flatMap(({ name, kind, check }) => [
    [`${name}.target`, check?.[kind] ?? ''],
    [`${name}.interval`, check?.Interval ? formatDurationNs(check.Interval) : ''],
    ...(kind === 'HTTP' ? [[`${name}.status_codes`, check?.PassingStatusCodes?.join(', ') ?? '']] : []),
  ]);
  const weights = { weight: String(Passing), warningWeight: String(Warning) };
  return { name, id, address, port, tags, ...weights, ...Object.fromEntries(ofChecks) };
}

/** The text of all fields, in which the checks have followed the address and port. */
export function shownFields(edit: Edit): Fields {
  const { base } = edit;
  const moved = withMovedChecks(base, endpointOf(definitionOfRow(rowOfEdit(edit), base)));
  return { ...fieldsOf(moved), ...edit.fields };
}

/** @param isNew the base is only a template, whose owner and check IDs are not taken over */
export function definitionOf(edit: Edit, isNew: boolean): ServiceDefinition {
  const { base } = edit;
  const typed = trimmed(edit.fields);
  const described = definitionOfRow(rowOfEdit(edit), base);
  const moved = withMovedChecks(base, endpointOf(described));
  const slots = checkSlots(moved);
  const kept = identifiedChecks(moved).flatMap((check) => {
    const slot = slots.find((each) => each.check?.CheckID === check.CheckID);
    return slot ? checkOf(slot, typed) : check;
  });
  const added = slots.flatMap((slot) =>
    (slot.check ? [] : checkOf(slot, typed)).map((check) =>
      kept.length > 0 ? { CheckID: `service:${described.ID}:${slot.name}`, ...check } : check,
    ),
  );
  const { weight, warningWeight } = { ...fieldsOf(base), ...typed };
  const definition = {
    ...described,
    ...(moved.Connect && { Connect: moved.Connect }),
    Checks: [...kept, ...added],
    Weights: { Passing: Number(weight || 1), Warning: Number(warningWeight || 1) },
  };
  return isNew ? cloneOf(definition) : withOwner(definition, ownerOf(base));
}

/** Each problem's `column` is a field, or `meta.KEY`. Fields that the edit leaves alone have none. */
export function problemsOf(edit: Edit, isNew: boolean): CellProblem[] {
  const row = rowOfEdit(edit);
  const [before, shown] = [fieldsOf(edit.base), trimmed(shownFields(edit))];
  const changed = (column: string, find: (text: string) => string | undefined) => {
    const text = shown[column] ?? '';
    const message = text !== '' && text !== before[column] ? find(text) : undefined;
    return message === undefined ? [] : [{ column, message }];
  };
  const ofChecks = checkSlots(edit.base).flatMap(({ name, kind }) => {
    const isUnused = shown[`${name}.target`] === '' && `needs a target for the ${kind} check`;
    const hostPort = (text: string) => (kind === 'GRPC' ? text.replace(/\/.*/, '') : text);
    return [
      ...changed(`${name}.target`, (text) =>
        cellProblem(kind === 'HTTP' ? 'check.http' : 'check.tcp', hostPort(text)),
      ),
      ...changed(`${name}.interval`, (text) => isUnused || cellProblem('check.interval', text)),
      ...changed(`${name}.status_codes`, (text) => isUnused || cellProblem('check.status_codes', text)),
    ];
  });
  const keys = (edit.meta ?? []).map(([key]) => key.trim());
  return [
    ...rowProblems(row, edit.base),
    ...(isNew && row.address === '' ? [{ column: 'address', message: 'an address is required' }] : []),
    ...changed('weight', (text) => weightProblem(text, 1)),
    ...changed('warningWeight', (text) => weightProblem(text, 0)),
    ...ofChecks,
    ...keys
      .filter((key, at) => key !== '' && keys.indexOf(key) < at)
      .map((key) => ({ column: `meta.${key}`, message: 'duplicate key' })),
  ];
}

/** Stands for the address of whichever agent has the instance. */
const AGENT_ADDRESS = 'agent.invalid';

/** Consequences of the edit that its author probably does not expect. */
export function warningsOf(edit: Edit, isNew: boolean): string[] {
  const { base } = edit;
  const after = definitionOf(edit, isNew);
  const [from, to] = [endpointOf(base), endpointOf(after)];
  const { Passing = 1, Warning = 1 } = after.Weights ?? {};
  const isReweighted = 'weight' in edit.fields || 'warningWeight' in edit.fields;
  return [
    (isNew || after.Name !== base.Name) && dnsNameWarning(after.Name),
    !isNew && from.Address !== '' && to.Address === '' && "without an address, it resolves to its agent's",
    isReweighted && Passing < Warning && 'it gets more traffic with a warning than while it is passing',
    ...identifiedChecks(base).map(
      (check) =>
        !(`check.${check.CheckID}.target` in edit.fields) &&
        staysBehind(check, from, to, AGENT_ADDRESS) &&
        `check ${JSON.stringify(check.Name || check.CheckID)} stays at the former address or port`,
    ),
  ].filter((text) => typeof text === 'string');
}

/**
 * Applies the same difference to another version. Tags and Meta merge one by one, and otherwise the edit wins.
 *
 * @returns undefined if that version lacks a check that the edit changes
 */
export function rebased(edit: Edit, base: ServiceDefinition): Edit | undefined {
  const [before, theirs] = [fieldsOf(edit.base), fieldsOf(base)];
  const changed = Object.entries(edit.fields).filter(([name, text]) => text.trim() !== before[name]);
  if (changed.some(([name]) => !(name in theirs))) return undefined;
  const fields = Object.fromEntries(changed);
  if (fields.tags !== undefined && theirs.tags !== before.tags) {
    const [old, mine] = [edit.base.Tags ?? [], parseTags(fields.tags.trim())];
    const removed = old.filter((tag) => !mine.includes(tag));
    fields.tags = withTags(
      base,
      mine.filter((tag) => !old.includes(tag)),
      removed,
    );
  }
  const [old, mine] = [new Map(pairsOf(edit.base)), new Map(Object.entries(rowOfEdit(edit).meta))];
  const meta = new Map(pairsOf(base));
  for (const key of old.keys()) if (!mine.has(key)) meta.delete(key);
  for (const [key, value] of mine) if (value !== old.get(key)) meta.set(key, value);
  return { base, fields, ...(edit.meta && { meta: [...meta] }) };
}

/** The text of the field `tags`. */
export function withTags(
  { Tags = [] }: ServiceDefinition,
  added: readonly string[],
  removed: readonly string[],
): string {
  return formatTags(
    [...Tags, ...added.filter((tag) => !Tags.includes(tag))].filter((tag) => !removed.includes(tag)),
  );
}

/** Meta without the owner, which no form changes. */
export function pairsOf(definition: ServiceDefinition): Pairs {
  return Object.entries(rowOf(definition).meta);
}

/** Ignores pairs that were left blank. */
export function metaOf(pairs: Pairs): Record<string, string> {
  return Object.fromEntries(
    pairs.filter((pair) => pair.join('') !== '').map(([key, value]) => [key.trim(), value]),
  );
}

/** The instance's share of traffic while it is passing. */
export function weightOf({ Weights }: ServiceDefinition): number {
  return Weights?.Passing ?? 1;
}

function rowOfEdit({ base, fields, meta }: Edit): Row {
  const row = { ...rowOf(base), ...trimmed(fields), ...(meta && { meta: metaOf(meta) }) };
  return { ...row, id: rowId(row) };
}

function trimmed(fields: Fields): Fields {
  return Object.fromEntries(Object.entries(fields).map(([name, text]) => [name, text.trim()]));
}

/** An empty target removes the check. */
function checkOf({ name, kind, check }: CheckSlot, typed: Fields): CheckDefinition[] {
  const target = typed[`${name}.target`] ?? check?.[kind];
  if (!target) return [];
  const [interval = check ? undefined : '', codes] = [
    typed[`${name}.interval`],
    typed[`${name}.status_codes`],
  ];
  const changed = {
    ...check,
    [kind]: target,
    ...(interval !== undefined && { Interval: parseIntervalNs(interval || DEFAULT_INTERVAL) }),
  };
  return [codes === undefined ? changed : withStatusCodes(changed, parseStatusCodes(codes))];
}

/** A clone has no owner, who would prune it, and none of the original's check IDs, tagged addresses or sidecar port. */
function cloneOf(original: ServiceDefinition): ServiceDefinition {
  const checks = (service: Pick<ServiceDefinition, 'Checks'>) =>
    checksOf(service).map(({ CheckID: _, ...check }) => check);
  const { TaggedAddresses: _addresses, ...rest } = original;
  const { Connect } = rest;
  const { Port: _, ...sidecar } = Connect?.SidecarService ?? {};
  return {
    ...withOwner(rest, ''),
    Checks: checks(original),
    ...(Connect?.SidecarService && {
      Connect: { ...Connect, SidecarService: { ...sidecar, Checks: checks(sidecar) } },
    }),
  };
}

function weightProblem(text: string, least: number): string | undefined {
  const isValid = /^\d+$/.test(text) && Number(text) >= least && Number(text) <= MAX_WEIGHT;
  return isValid ? undefined : `${JSON.stringify(text)} is not a whole number from ${least} to ${MAX_WEIGHT}`;
}
