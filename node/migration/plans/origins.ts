/** Tells which ACL objects, config entries and prepared queries of the target cluster are copies. */

import { ANONYMOUS_ACCESSOR } from '../../../shared/model/acl.ts';
import type { LedgerEntry } from '../../../shared/model/migration.ts';
import { IMPORTED, type Ledger } from '../ledger.ts';
import type { Contents, Fields, Item, Items, Kind } from '../sources/contents.ts';

/** `foreign` is a copy from another source cluster. An `unknown` object may be a copy that was never recorded. */
export type Origin = 'copy' | 'foreign' | 'own' | 'unknown';

/** In write order. */
export const ACL_KINDS: readonly Kind[] = ['policies', 'roles', 'auth methods', 'binding rules', 'tokens'];
export const CONFIG_KINDS: readonly Kind[] = ['config entries', 'prepared queries', 'autopilot settings'];

/** The field that a copy keeps. The other kinds are identified by name. */
export const ID_FIELDS: Partial<Record<Kind, string>> = {
  policies: 'ID',
  roles: 'ID',
  'binding rules': 'ID',
  tokens: 'AccessorID',
  'prepared queries': 'ID',
};

/**
 * Releases before 0.5.0 did not record the copies that have an ID. This entry has the highest `CreateIndex` that such
 * a copy can have, or `ALL_SO_FAR` until the next comparison has determined it.
 */
export const UNRECORDED = 'source/unrecorded';
export const ALL_SO_FAR = 'all';
const COPY = 'copy';

export const idOf = (kind: Kind, { name, shown }: Pick<Item, 'name' | 'shown'>) =>
  String(shown[ID_FIELDS[kind] ?? ''] ?? name);

/** Every cluster starts with these. */
export const isPredefined = (kind: Kind, { name }: Pick<Item, 'name'>) =>
  kind === 'autopilot settings' || (kind === 'tokens' && name === ANONYMOUS_ACCESSOR);

export class Origins {
  /** The ledger value of a copy from this source. */
  readonly mark: string;
  readonly #ledger: Ledger;
  /** The servers create the anonymous token after the other configured objects, and before any import of ACLs. */
  readonly #initialIndex: number;
  readonly #unrecordedIndex: number;

  /** @param unrecordedIndex replaces the ledger's `UNRECORDED` */
  constructor(
    ledger: Ledger,
    { clusterId = '' }: Contents,
    { tokens }: Contents,
    unrecordedIndex = Number(ledger.get(UNRECORDED)?.replace(ALL_SO_FAR, 'Infinity') ?? 0),
  ) {
    this.mark = `${COPY} ${clusterId}`.trim();
    this.#ledger = ledger;
    this.#initialIndex = createIndexOf(tokens.find(({ AccessorID }) => AccessorID === ANONYMOUS_ACCESSOR));
    this.#unrecordedIndex = unrecordedIndex;
  }

  of(kind: Kind, item: Pick<Item, 'name' | 'shown'>): Origin {
    const recorded = this.#ledger.get(`${kind}/${idOf(kind, item)}`);
    if (recorded !== undefined) return [IMPORTED, COPY, this.mark].includes(recorded) ? 'copy' : 'foreign';
    const index = createIndexOf(item.shown);
    const isInitial = ACL_KINDS.includes(kind) && index <= this.#initialIndex;
    return kind in ID_FIELDS && !isInitial && index <= this.#unrecordedIndex ? 'unknown' : 'own';
  }

  /** Whether `-overwrite` has given an object with an ID of its own the content of the source's `name`. */
  isOverwritten(kind: Kind, name: string): boolean {
    return kind in ID_FIELDS && this.#ledger.get(`${kind}/${name}`) === IMPORTED;
  }

  recordOf(kind: Kind, item: Item): LedgerEntry {
    return { Name: `${kind}/${idOf(kind, item)}`, Value: this.mark };
  }
}

/**
 * The value of `UNRECORDED` at the start of an import. An unrecorded object with an ID of the source shows that an
 * earlier release has imported.
 */
export function unrecordedIndexOf(old: Items, present: Items, ledger: Ledger): number {
  const itemsIn = ({ of }: Items, kind: Kind) => [...(of.get(kind)?.values() ?? [])];
  const kinds = [...ACL_KINDS, ...CONFIG_KINDS].filter((kind) => kind in ID_FIELDS);
  const hasUnrecordedCopy = kinds.some((kind) => {
    const ids = new Set(itemsIn(old, kind).map((item) => idOf(kind, item)));
    return itemsIn(present, kind).some((item) => {
      const id = idOf(kind, item);
      return ids.has(id) && !isPredefined(kind, item) && ledger.get(`${kind}/${id}`) === undefined;
    });
  });
  const recorded = ledger.get(UNRECORDED);
  const known = Number(recorded) || 0;
  if (!hasUnrecordedCopy && recorded !== ALL_SO_FAR) return known;
  return kinds
    .flatMap((kind) => itemsIn(present, kind))
    .reduce((highest, { shown }) => Math.max(highest, createIndexOf(shown)), known);
}

const createIndexOf = (shown: Fields = {}) => Number(shown.CreateIndex ?? 0);
