/**
 * Plans the writes that give the target cluster the source's ACL objects, config entries and prepared queries. The
 * plan depends only on the two clusters and the ledger, so it does not matter which changes the importer has seen.
 */

import { renderJson } from '../../../shared/formats/json.ts';
import type { LedgerEntry } from '../../../shared/model/migration.ts';
import { IMPORTED, type Ledger, ledgerName } from '../ledger.ts';
import { type Contents, type Item, type Items, itemsOf, type Kind } from '../sources/contents.ts';
import type { Change } from './changes.ts';
import { withFreeNames } from './free-names.ts';
import { INTENTION_RECORDS, isIntentions, planIntentions } from './intention-plan.ts';
import {
  ACL_KINDS,
  CONFIG_KINDS,
  ID_FIELDS,
  idOf,
  isPredefined,
  Origins,
  UNRECORDED,
  unrecordedIndexOf,
} from './origins.ts';

export interface ObjectOptions {
  readonly overwrite: boolean;
  /** Deletes the copies whose originals are gone. */
  readonly deletes: boolean;
  /** Objects of unknown origin become the target's own. */
  readonly keepUnknown: boolean;
  /** The first plan of a run looks for copies that an earlier release did not record. */
  readonly isFirst: boolean;
  readonly nowMs: number;
}

export interface ObjectPlan {
  readonly old: Items;
  readonly present: Items;
  /** Deletions and renames that free a name or an ID. They precede `changes`. */
  readonly clearing: Change[];
  /** In write order: referenced objects first, deletions last. */
  readonly changes: Change[];
  /** To store before any write. */
  readonly records: LedgerEntry[];
  /** The ledger entries of objects that neither cluster has. */
  readonly obsolete: string[];
  /** Names that both clusters use, where the source's clients still get what they had. */
  readonly notices: string[];
  /** Objects of the source that the target cannot hold because of one of its own. */
  readonly conflicts: string[];
  /** Objects that only the target has, and that may be copies. */
  readonly unknown: string[];
}

interface Context extends ObjectOptions {
  readonly plan: ObjectPlan;
  readonly ledger: Ledger;
  readonly origins: Origins;
}

/** An object whose value of one of these fields has changed was deleted and created again. */
const IMMUTABLE: Partial<Record<Kind, readonly string[]>> = {
  'auth methods': ['Type'],
  'binding rules': ['AuthMethod'],
  tokens: ['SecretID', 'Local', 'ExpirationTime'],
};

export function planObjects(
  source: Contents,
  target: Contents,
  ledger: Ledger,
  options: ObjectOptions,
): ObjectPlan {
  const { isFirst, keepUnknown, nowMs, overwrite } = options;
  const objectsOf = (contents: Contents) => itemsOf({ ...contents, keys: [], nodes: [] }, nowMs);
  const present = objectsOf(target);
  const unrecorded = keepUnknown
    ? 0
    : isFirst
      ? unrecordedIndexOf(objectsOf(source), present, ledger)
      : undefined;
  const origins = new Origins(ledger, source, target, unrecorded);
  const { contents, renamed } = withFreeNames(withHigherQuorum(source, target), target, origins, overwrite);
  const plan: ObjectPlan = {
    old: objectsOf(contents),
    present,
    clearing: [],
    changes: [],
    // This entry comes first, because the others hide that an earlier release has imported.
    records: unrecorded ? [{ Name: UNRECORDED, Value: String(unrecorded) }] : [],
    obsolete: [],
    notices: [...renamed],
    conflicts: [],
    unknown: [],
  };
  // A part that was not read, or whose ACLs are disabled, is not empty but unknown.
  const [hasAcls, hasConfig] = [
    source.tokens.length > 0 && target.tokens.length > 0,
    target.autopilot.length > 0,
  ];
  const kinds = [...(hasAcls ? ACL_KINDS : []), ...(hasConfig ? CONFIG_KINDS : [])];
  const context = { ...options, plan, ledger, origins };
  const deletions = kinds.map((kind) => planKind(kind, context));
  plan.changes.push(...deletions.reverse().flat());
  if (keepUnknown && isFirst) plan.records.push({ Name: UNRECORDED, Value: '' });
  const existing = kinds.flatMap((kind) =>
    [...(present.of.get(kind)?.values() ?? [])].map((item) => origins.recordOf(kind, item)),
  );
  const inUse = new Set([...plan.records, ...existing].map(({ Name }) => Name));
  const prefixes = [...kinds.map((kind) => `${kind}/`), ...(hasConfig ? [INTENTION_RECORDS] : [])];
  const recorded = prefixes.flatMap((prefix) => ledger.namesUnder(prefix).map((name) => prefix + name));
  return { ...plan, obsolete: recorded.filter((name) => !inUse.has(name)) };
}

/** `min_quorum` belongs to a cluster's own number of servers, so Consul's default of 0 must not replace it. */
function withHigherQuorum(source: Contents, target: Contents): Contents {
  const MinQuorum = Number(target.autopilot[0]?.MinQuorum ?? 0);
  const autopilot = source.autopilot.map((each) =>
    Number(each.MinQuorum ?? 0) < MinQuorum ? { ...each, MinQuorum } : each,
  );
  return { ...source, autopilot };
}

/** Adds the kind's writes to the plan. @returns its deletions */
function planKind(kind: Kind, context: Context): Change[] {
  const { origins, plan } = context;
  const wanteds = plan.old.of.get(kind) ?? new Map<string, Item>();
  const presents = plan.present.of.get(kind) ?? new Map<string, Item>();
  const byId = new Map([...presents.values()].map((item) => [idOf(kind, item), item]));
  const wantedIds = new Set([...wanteds.values()].map((item) => idOf(kind, item)));
  const left = new Set(presents.values());
  for (const [key, wanted] of wanteds) {
    let [present, namesake] = [byId.get(idOf(kind, wanted)), presents.get(key)];
    if (namesake !== undefined && namesake !== present) {
      const isMatched = wantedIds.has(idOf(kind, namesake));
      if (isMatched) makeWay(kind, key, namesake, context);
      else if (origins.of(kind, namesake) !== 'copy') present ??= namesake;
      // The original was deleted, and another object has its name.
      else if (left.delete(namesake)) plan.clearing.push(changeOf(kind, undefined, namesake));
    }
    if (present !== undefined) left.delete(present);
    planWrite(kind, wanted, present, context);
  }
  return [...left].flatMap((present) => deletionOf(kind, present, context));
}

/** Renames a copy whose name is needed, because two objects may have swapped their names. */
function makeWay(kind: Kind, key: string, copy: Item, { plan }: Context): void {
  if (key !== copy.value.Name) return;
  const value = { ...copy.value, Name: `renaming-${idOf(kind, copy).slice(0, 8)}` };
  plan.clearing.push(changeOf(kind, { ...copy, value }, copy));
}

function planWrite(kind: Kind, wanted: Item, present: Item | undefined, context: Context): void {
  const { origins, overwrite, plan } = context;
  const isCopy = present === undefined || isCopyOf(kind, wanted, present, origins);
  const isOverwritten = !isCopy && origins.isOverwritten(kind, wanted.name);
  if (!isCopy && !isOverwritten) {
    if (present.text === wanted.text) return;
    const line = `${kind}: ${wanted.name}: exists in this cluster; ${overwrite ? 'replaced' : 'left unchanged'}`;
    const isHarmless = kind === 'autopilot settings' || effectOf(wanted) === effectOf(present);
    (overwrite || isHarmless ? plan.notices : plan.conflicts).push(line);
    if (!overwrite) return;
  }
  const entry = isIntentions(wanted)
    ? mergedIntentions(wanted, isCopy ? present : undefined, context)
    : wanted;
  const keepsOwnId = present !== undefined && idOf(kind, present) !== idOf(kind, wanted);
  const isUnchanged = entry?.text === present?.text;
  if (keepsOwnId) plan.records.push({ Name: ledgerName({ kind, name: wanted.name }), Value: IMPORTED });
  // Unless it is written, a predefined object remains the target's to change.
  else if (!isUnchanged || !isPredefined(kind, wanted) || origins.of(kind, wanted) === 'copy')
    plan.records.push(origins.recordOf(kind, wanted));
  const isRecreated = IMMUTABLE[kind]?.some((field) => present?.value[field] !== wanted.value[field]);
  if (present !== undefined && isCopy && isRecreated && !isPredefined(kind, present)) {
    if (hasOwnRules(kind, present, context)) return;
    plan.clearing.push(changeOf(kind, undefined, present));
    plan.changes.push(changeOf(kind, wanted, undefined));
  } else if (!isUnchanged) plan.changes.push(changeOf(kind, entry, present));
}

function isCopyOf(kind: Kind, wanted: Item, present: Item, origins: Origins): boolean {
  if (idOf(kind, present) !== idOf(kind, wanted)) return false;
  const origin = origins.of(kind, present);
  if (origin === 'copy' || origin === 'foreign') return true;
  if (isPredefined(kind, present)) return present.shown.CreateIndex === present.shown.ModifyIndex;
  // Only an import can choose an ID, except for a token's.
  return kind in ID_FIELDS && present.shown.SecretID === wanted.shown.SecretID;
}

/** @param present an object without an original in the source */
function deletionOf(kind: Kind, present: Item, context: Context): Change[] {
  const { deletes, ledger, origins, plan } = context;
  const origin = origins.of(kind, present);
  const { Description } = present.value;
  if (origin === 'unknown') {
    const id = kind === 'binding rules' ? idOf(kind, present) : present.name;
    plan.unknown.push(`${kind}: ${id}${Description ? ` (${Description})` : ''}`);
  }
  if (origin === 'own' || origin === 'unknown') return [];
  const { Name } = origins.recordOf(kind, present);
  const isKept = !deletes || origin === 'foreign' || isPredefined(kind, present);
  // An entry that is kept needs the records of its intentions too.
  const entry = isIntentions(present) ? mergedIntentions(undefined, present, context) : undefined;
  plan.records.push({ Name, Value: origin === 'foreign' ? String(ledger.get(Name)) : origins.mark });
  if (isKept || entry === present || hasOwnRules(kind, present, context)) return [];
  return [changeOf(kind, entry, present)];
}

function mergedIntentions(wanted: Item | undefined, present: Item | undefined, context: Context) {
  const { ledger, plan } = context;
  const { conflicts, entry, records, unknown } = planIntentions(wanted, present, ledger, context);
  plan.records.push(...records);
  plan.conflicts.push(
    ...conflicts.map((name) => `intentions: ${name}: exists in this cluster; left unchanged`),
  );
  plan.unknown.push(...unknown.map((name) => `intentions: ${name}`));
  return entry;
}

/** Deleting an auth method also deletes its binding rules. Adds the conflict to the plan. */
function hasOwnRules(kind: Kind, method: Item, { origins, plan }: Context): boolean {
  if (kind !== 'auth methods') return false;
  const rulesIn = ({ of }: Items) => [...(of.get('binding rules')?.values() ?? [])];
  const copied = new Set(rulesIn(plan.old).map(({ shown }) => shown.ID));
  const own = rulesIn(plan.present).find(
    (rule) =>
      rule.value.AuthMethod === method.name &&
      !copied.has(rule.shown.ID) &&
      origins.of('binding rules', rule) !== 'copy',
  );
  if (own === undefined) return false;
  plan.conflicts.push(
    `${kind}: ${method.name}: deleted in the source, but this cluster's binding rule ${own.shown.ID} uses it`,
  );
  return true;
}

/** The fields that decide what an object does. */
function effectOf({ value: { AccessorID: _accessor, Description: _description, ...rest } }: Item): string {
  return renderJson(rest, false);
}

function changeOf(kind: Kind, wanted: Item | undefined, present: Item | undefined): Change {
  const name = (wanted ?? present)?.name ?? '';
  return { kind, key: name, name, wanted, present };
}
