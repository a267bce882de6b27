/** Plans the copy of one destination's intentions. Its config entry may also hold intentions of the target's own. */

import { renderJson } from '../../../shared/formats/json.ts';
import { byPrecedence, INTENTIONS_KIND } from '../../../shared/model/intention.ts';
import type { LedgerEntry } from '../../../shared/model/migration.ts';
import { IMPORTED, type Ledger, ledgerName } from '../ledger.ts';
import { type Fields, type Item, list } from '../sources/contents.ts';

export const INTENTION_RECORDS = 'intentions/';
const UNKNOWN = 'unknown';

export interface IntentionPlan {
  /** What the target should hold. Undefined if no intention remains. */
  readonly entry: Item | undefined;
  readonly records: readonly LedgerEntry[];
  /** The names of the target's own intentions that differ from the source's, and of those of unknown origin. */
  readonly conflicts: readonly string[];
  readonly unknown: readonly string[];
}

export const isIntentions = (item: Item | undefined) => item?.value.Kind === INTENTIONS_KIND;

/** @param present a copy of the entry, if the target has one */
export function planIntentions(
  wanted: Item | undefined,
  present: Item | undefined,
  ledger: Ledger,
  { keepUnknown, overwrite }: { readonly keepUnknown: boolean; readonly overwrite: boolean },
): IntentionPlan {
  const { name = '', value = {} } = wanted ?? present ?? {};
  const nameOf = ({ Name, Peer }: Fields) => `${Peer ? `${Peer}/` : ''}${Name} => ${value.Name}`;
  const byName = (sources: unknown) => new Map(list(sources).map((source) => [nameOf(source), source]));
  const [wanteds, stored] = [byName(wanted?.value.Sources), byName(present?.shown.Sources)];
  // 0.4.0 recorded only whole entries.
  const isUnrecorded = ledger.get(ledgerName({ kind: 'config entries', name })) === IMPORTED;
  const originOf = (id: string) => {
    if (!isUnrecorded) return ledger.get(INTENTION_RECORDS + id);
    if (stored.get(id)?.LegacyID) return undefined;
    return wanteds.has(id) || present?.shown.CreateIndex === present?.shown.ModifyIndex ? IMPORTED : UNKNOWN;
  };
  const marks = new Map([...wanteds.keys()].map((id) => [id, IMPORTED]));
  const own = new Map<string, Fields>();
  const conflicts: string[] = [];
  for (const [id, source] of byName(present?.value.Sources)) {
    const [origin, other] = [originOf(id), wanteds.get(id)];
    const differs = other !== undefined && renderJson(other, false) !== renderJson(source, false);
    if (origin === IMPORTED || (differs && overwrite)) marks.set(id, IMPORTED);
    else {
      own.set(id, source);
      marks.set(id, origin === UNKNOWN && !keepUnknown && other === undefined ? UNKNOWN : '');
      if (differs) conflicts.push(id);
    }
  }
  const outcome = {
    records: [...marks].map(([id, Value]) => ({ Name: INTENTION_RECORDS + id, Value })),
    conflicts,
    unknown: [...own.keys()].filter((id) => marks.get(id) === UNKNOWN),
  };
  if (own.size === 0 || present === undefined) return { ...outcome, entry: wanted };
  const rest = wanted?.value ?? { Kind: value.Kind, Name: value.Name };
  const merged = new Map([...wanteds, ...own]);
  if (textOf(rest, merged) === textOf(present.value, byName(present.value.Sources)))
    return { ...outcome, entry: present };
  // As stored, an intention has the ID and metadata that the older API gave it.
  const sources = [...merged].map(([id, source]) => ({
    ...(own.has(id) ? stored.get(id) : source),
    Name: String(source.Name),
  }));
  const whole = { ...rest, Sources: byPrecedence(String(value.Name), sources) };
  return { ...outcome, entry: { ...present, value: whole, text: textOf(rest, merged) } };
}

/** Ignores the order of the sources. */
function textOf({ Sources: _, ...rest }: Fields, sources: ReadonlyMap<string, Fields>): string {
  return renderJson([rest, ...[...sources.keys()].sort().map((id) => sources.get(id))], false);
}
