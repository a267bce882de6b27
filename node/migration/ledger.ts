/** The migration state in the new cluster, and its ledger of the objects that `import` has copied. */

import { batches } from '../../shared/catalog/transaction-batches.ts';
import { RequestError } from '../../shared/client/transport.ts';
import { isEndpointUnsupported, namingAbsence } from '../../shared/model/api/support.ts';
import {
  type LedgerEntry,
  MIGRATION_PATH,
  type Migration,
  type MigrationOutcome,
  type MigrationUpdate,
  NO_MIGRATION,
} from '../../shared/model/migration.ts';
import type { Input } from '../../shared/model/schema.ts';
import type { ApiClient } from '../cli-runtime/api-client.ts';

type Update = Input<typeof MigrationUpdate>;

const ENTRIES_PER_UPDATE = 512;

/** The value of the entry for a copy of a node or service. 0.4.0 used it for all copies that it recorded. */
export const IMPORTED = 'imported';

export const ledgerName = ({ kind, name }: { readonly kind: string; readonly name: string }) =>
  `${kind}/${name}`;

/** Another importer has taken over, or the migration was finished. */
export class Superseded extends Error {
  override readonly name = 'Superseded';
}

/** A cluster of an earlier release has no migration. */
export async function readMigration(client: ApiClient): Promise<Migration> {
  try {
    return await client.get<Migration>(MIGRATION_PATH, { consistent: true });
  } catch (error) {
    if (isEndpointUnsupported(error)) return NO_MIGRATION;
    throw error;
  }
}

/** @throws Error that names `subject` if the cluster is Consul, or its agent or a server is too old */
export async function requireMigrationSupport(client: ApiClient, subject = '-mirror'): Promise<void> {
  try {
    await client.get(MIGRATION_PATH);
  } catch (error) {
    throw namingAbsence(subject, error);
  }
}

/** @returns false if an index has changed @throws Superseded, RequestError */
export async function updateMigration(client: ApiClient, update: Update): Promise<boolean> {
  const outcome = await client.write<MigrationOutcome>('PUT', MIGRATION_PATH, {}, update);
  if (outcome === 'superseded') throw new Superseded('another importer has taken over');
  return outcome === 'applied';
}

/**
 * Tells copies from the objects that a cluster created itself, across restarts. An entry is stored before its
 * copy is written, so a killed importer never leaves a copy that looks like an original.
 */
export class Ledger {
  readonly #entries: Map<string, string>;
  /** The names whose last update failed, and may have been applied. */
  readonly #uncertain = new Set<string>();
  /** Undefined if the ledger lasts only for this run. */
  readonly #store: ((update: Update) => Promise<boolean>) | undefined;

  constructor(entries: readonly LedgerEntry[] = [], store?: (update: Update) => Promise<boolean>) {
    this.#entries = new Map(entries.map(({ Name, Value }) => [Name, Value]));
    this.#store = store;
  }

  /**
   * @param importer fences all updates. Without it, a cluster or token that cannot store a ledger gets an empty one.
   */
  static async open(client: ApiClient, importer?: string): Promise<Ledger> {
    try {
      const entries = await client.get<LedgerEntry[]>(`${MIGRATION_PATH}/ledger`, { consistent: true });
      const fence = importer === undefined ? {} : { IfImporter: importer };
      return new Ledger(entries, (update) => updateMigration(client, { ...update, ...fence }));
    } catch (error) {
      const isDenied = error instanceof RequestError && error.status === 403;
      if (importer === undefined && (isDenied || isEndpointUnsupported(error))) return new Ledger();
      throw error;
    }
  }

  /** A copy with more entries, which is not stored. */
  with(entries: readonly LedgerEntry[]): Ledger {
    return new Ledger([...[...this.#entries].map(([Name, Value]) => ({ Name, Value })), ...entries]);
  }

  get(name: string): string | undefined {
    return this.#entries.get(name);
  }

  /** The names that start with `prefix`, without it. */
  namesUnder(prefix: string): string[] {
    return [...this.#entries.keys()].flatMap((name) =>
      name.startsWith(prefix) ? name.slice(prefix.length) : [],
    );
  }

  /** Stores the entries that differ. An empty value removes an entry. */
  async set(entries: readonly LedgerEntry[]): Promise<void> {
    const changed = entries.filter(
      ({ Name, Value }) => (this.#entries.get(Name) ?? '') !== Value || this.#uncertain.has(Name),
    );
    for (const batch of batches(changed, ({ Name }) => Name.length, ENTRIES_PER_UPDATE)) {
      for (const { Name } of batch) this.#uncertain.add(Name);
      await this.#store?.({ Ledger: batch });
      for (const { Name, Value } of batch) {
        this.#uncertain.delete(Name);
        if (Value === '') this.#entries.delete(Name);
        else this.#entries.set(Name, Value);
      }
    }
  }
}
