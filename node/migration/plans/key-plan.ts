/**
 * Plans the writes that copy each key from its home to the other cluster, and that guard moved locks in Consul.
 *
 * The ledger has the digest of each copy. A copy that differs from it was written by someone else: it is reported and
 * left alone. While a write is under way, the entry names both the old state and the new one.
 */

import { createHash } from 'node:crypto';
import { LOCK_FLAGS, SEMAPHORE_FLAGS } from '../../../shared/catalog/lock-flags.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import {
  HELD_IN_CONSUL,
  type Home,
  homeOf,
  type KeyHome,
  type LedgerEntry,
} from '../../../shared/model/migration.ts';
import type { Ledger } from '../ledger.ts';

export type Content = Pick<KvEntry, 'Flags' | 'Value'>;

export interface KeyWrite {
  readonly key: string;
  /** The entry to replace. */
  readonly present: KvEntry | undefined;
  /** Undefined deletes the key. */
  readonly wanted: Content | undefined;
  /** In Consul, whether the guard session takes or releases the key. */
  readonly guard?: 'lock' | 'unlock' | undefined;
  /** Undefined if the content stays the same. */
  readonly records?: { readonly before: LedgerEntry; readonly after: LedgerEntry } | undefined;
}

export interface KeyPlan {
  readonly toNew: KeyWrite[];
  readonly toOld: KeyWrite[];
  readonly records: LedgerEntry[];
  readonly problems: { readonly key: string; readonly text: string }[];
}

export interface KeyFacts {
  readonly homes: readonly KeyHome[];
  readonly old: readonly KvEntry[];
  readonly present: readonly KvEntry[];
  /** The sessions in Consul that guard moved locks. */
  readonly guards: ReadonlySet<string>;
  /** Replaces the new cluster's own values of keys whose home is Consul. */
  readonly overwrite: boolean;
}

/** Marks a key that exists in Consul only to be guarded. */
const GUARD_ONLY_FLAGS = LOCK_FLAGS + 1n;
/** A session cannot guard a semaphore, but clients refuse one with other flags. */
const GUARDED_SEMAPHORE_FLAGS = SEMAPHORE_FLAGS + 1n;
/** Clients delete a lock's key after use, so up to this many names are remembered. */
const MAX_KNOWN_LOCKS = 10_000;
const ABSENT = '-';

export function planKeys({ guards, homes, old, overwrite, present }: KeyFacts, ledger: Ledger): KeyPlan {
  const plan: KeyPlan = { toNew: [], toOld: [], records: [], problems: [] };
  const [olds, news] = [byKey(old), byKey(present)];
  const locks = new Set(ledger.namesUnder('locks/'));
  const heldInConsul = new Set(ledger.namesUnder(HELD_IN_CONSUL));
  const recorded = [...ledger.namesUnder('keys/'), ...locks, ...heldInConsul];
  for (const key of new Set([...olds.keys(), ...news.keys(), ...recorded])) {
    const { Home: home } = homeOf(homes, key);
    const [stored, here] = [olds.get(key), news.get(key)];
    const isUsedAsLock = isLock(stored) || isLock(here) || heldInConsul.has(key);
    if (isUsedAsLock && !locks.has(key) && locks.size < MAX_KNOWN_LOCKS) {
      locks.add(key);
      plan.records.push({ Name: `locks/${key}`, Value: 'known' });
    }
    const holder = stored?.Session && !guards.has(stored.Session) ? stored.Session : undefined;
    if (holder !== undefined && home !== 'consul') {
      plan.problems.push({ key, text: `the lock is held in Consul by session ${holder}` });
      if (isLock(stored)) plan.records.push({ Name: HELD_IN_CONSUL + key, Value: holder });
      continue;
    }
    const there = stored && unguarded(stored);
    const isOldHome = home === 'consul' || home === 'to-proconsul';
    const [original, copy] = isOldHome ? [there, here] : [here, there];
    const Name = `keys/${key}`;
    const after = { Name, Value: original === undefined ? '' : digestOf(original) };
    const step = stepOf(original, copy, ledger.get(Name), isOldHome, overwrite);
    if (step === 'same') plan.records.push(after);
    if (step === 'conflict') plan.problems.push({ key, text: conflictText(home, copy) });
    const before = {
      Name,
      Value: `${copy === undefined ? ABSENT : `@${copy.ModifyIndex}`} ${digestOf(original)}`,
    };
    const records = step === 'copy' ? { before, after } : undefined;
    if (records !== undefined && isOldHome) plan.toNew.push({ key, present: here, wanted: there, records });

    const isGuarded = home !== 'consul' && (isUsedAsLock || locks.has(key) || (stored?.LockIndex ?? 0) > 0);
    const content = records !== undefined && !isOldHome ? here : there;
    const wanted = isGuarded ? guarded(content) : content;
    const isHeld = Boolean(stored?.Session) && holder === undefined;
    // Having no holder is not enough: that also describes a lock delay, and the gap between two holders.
    if (heldInConsul.has(key) && (isHeld || home === 'consul'))
      plan.records.push({ Name: HELD_IN_CONSUL + key, Value: '' });
    const guard = isGuarded === isHeld ? undefined : isGuarded ? 'lock' : 'unlock';
    if (guard !== undefined || digestOf(wanted) !== digestOf(stored))
      plan.toOld.push({ key, present: stored, wanted, guard, records: isOldHome ? undefined : records });
  }
  return plan;
}

/** A key in Consul as its clients wrote it. Undefined if it exists only to be guarded. */
export function unguarded<E extends Content>(entry: E): E | undefined {
  const flags = BigInt(entry.Flags);
  if (flags === GUARD_ONLY_FLAGS && !entry.Value) return undefined;
  return flags === GUARDED_SEMAPHORE_FLAGS ? { ...entry, Flags: SEMAPHORE_FLAGS } : entry;
}

function guarded(content: Content | undefined): Content {
  if (content === undefined) return { Flags: GUARD_ONLY_FLAGS, Value: null };
  return BigInt(content.Flags) === SEMAPHORE_FLAGS ? { ...content, Flags: GUARDED_SEMAPHORE_FLAGS } : content;
}

function stepOf(
  original: KvEntry | undefined,
  copy: KvEntry | undefined,
  recorded: string | undefined,
  isOldHome: boolean,
  overwrite: boolean,
): 'same' | 'copy' | 'conflict' | 'keep' {
  if (digestOf(original) === digestOf(copy)) return 'same';
  const expected = (recorded ?? ABSENT).split(' ');
  if (expected.includes(digestOf(copy)) || expected.includes(`@${copy?.ModifyIndex}`)) return 'copy';
  if (!isOldHome) return 'conflict';
  // The new cluster had this key before the migration began.
  if (original === undefined) return 'keep';
  return overwrite ? 'copy' : 'conflict';
}

function conflictText(home: Home, copy: KvEntry | undefined): string {
  if (home === 'consul' || home === 'to-proconsul')
    return 'the new cluster has a value of its own; import -overwrite replaces it';
  const what = copy === undefined ? 'deleted' : 'written';
  return `${what} in Consul after its prefix moved; not copied until both clusters have the same value`;
}

/** Each contender for a semaphore locks a key that is named after its session and never used again. */
function isLock(entry: KvEntry | undefined): boolean {
  if (entry === undefined) return false;
  const { Flags, Key, Session } = entry;
  if (BigInt(Flags) === SEMAPHORE_FLAGS) return Key.endsWith('/.lock');
  return BigInt(Flags) === LOCK_FLAGS || (Session !== undefined && Session !== '' && !Key.includes(Session));
}

function digestOf(content: Content | undefined): string {
  if (content === undefined) return ABSENT;
  return createHash('sha256')
    .update(`${content.Flags} ${content.Value ?? ''}`)
    .digest('base64url')
    .slice(0, 22);
}

const byKey = (entries: readonly KvEntry[]) => new Map(entries.map((entry) => [entry.Key, entry]));
