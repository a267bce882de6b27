/** Tracks this cluster's backups in one destination: their ages, whether they load, and which to delete. */

import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { SnapshotDestination, SnapshotStore } from './snapshot-store.ts';

/** How often a directory is listed, to notice deleted and damaged backups. */
export const DIRECTORY_CHECK_MS = 60_000;
/** A name that is further in the future shows that its writer's clock or this one is wrong. */
const MAX_SKEW_MS = 60_000;

interface Backup {
  readonly name: string;
  /** The name has no cluster ID, so only the contents tell whose backup it is. */
  readonly isUnlabeled?: boolean;
  /** The first estimate of `takenMs`, or else `listedMs`. All three are on the monotonic clock. */
  readonly orderMs: number;
  /** When the backup was first listed. Absent if this process saved it. */
  readonly listedMs?: number;
  /** Undefined while the name is dated in the future. */
  readonly takenMs: number | undefined;
  /** The result of loading one version of the file. */
  verdict?: {
    readonly version: string | undefined;
    readonly loads: boolean;
    readonly clusterName?: string | undefined;
  };
}

/**
 * A clock jump changes no order, and no age of a backup that this process saved. The others are dated again at each
 * listing, because the clock may have been wrong at the first.
 * Invariant: `#backups` is sorted newest first, and changes only inside `#inTurn`.
 */
export class BackupInventory {
  readonly destination: SnapshotDestination;
  readonly #clock: Clock;
  readonly #log: Logger;
  readonly #clusterName: () => string | undefined;
  #backups: readonly Backup[] = [];
  #newest: Backup | undefined;
  #isListed = false;
  #queue: Promise<unknown> = Promise.resolve();

  /** @param clusterName returns undefined below protocol level 6 */
  constructor(
    destination: SnapshotDestination,
    clock: Clock,
    log: Logger,
    clusterName: () => string | undefined,
  ) {
    this.#clusterName = clusterName;
    this.destination = destination;
    this.#clock = clock;
    this.#log = log;
  }

  /** The age of the newest backup that loaded, as of the last successful listing. */
  get ageMs(): number | undefined {
    const takenMs = this.#newest?.takenMs;
    return takenMs === undefined ? undefined : this.#clock.monotonicMs() - takenMs;
  }

  /** Whether a backup may exist that `ageMs` does not reflect. */
  get isUncertain(): boolean {
    const hasUndated = this.#backups.some(({ takenMs }) => takenMs === undefined);
    return !this.#isListed || (this.#newest === undefined && hasUndated);
  }

  /** Rejects if the store cannot be listed. */
  refresh(store: SnapshotStore): Promise<void> {
    return this.#inTurn(async () => {
      const names = await store.names().catch((error: unknown) => {
        this.#isListed = false;
        throw error;
      });
      this.#backups = this.#dated(names);
      this.#newest = await this.#newestThatLoads(store);
      this.#isListed = true;
    });
  }

  /** @returns the name of the new backup */
  async save(store: SnapshotStore, archive: () => Promise<AsyncIterable<Uint8Array>>): Promise<string> {
    const [name, takenMs] = [nameOf(this.#clock.nowMs(), this.#clusterName()), this.#clock.monotonicMs()];
    await store.save(name, archive);
    await this.#inTurn(async () => {
      const version = (await store.files?.stat(name))?.version;
      this.#newest = { name, takenMs, orderMs: takenMs, verdict: { version, loads: true } };
      this.#backups = [this.#newest, ...this.#backups.filter((backup) => backup.name !== name)];
    });
    return name;
  }

  /**
   * Deletes the oldest backups beyond the count or the destination's size, but never the newest that loaded.
   *
   * @param retain 0 for any number
   * @param intervalMs a backup within `retain` intervals exceeds the count only because a copy of the cluster saves here too
   */
  prune(store: SnapshotStore, retain: number, intervalMs: number): Promise<void> {
    return this.#inTurn(async () => {
      const { maxBytes } = this.destination;
      let bytes = 0;
      for (const [i, backup] of this.#backups.filter((each) => !this.#isForeign(each)).entries()) {
        if (maxBytes !== undefined) bytes += (await store.files?.stat(backup.name))?.bytes ?? 0;
        const ageMs = this.#clock.monotonicMs() - (backup.takenMs ?? Number.NEGATIVE_INFINITY);
        const isSurplus =
          (retain > 0 && i >= retain && ageMs >= retain * intervalMs) || bytes > (maxBytes ?? 0);
        if (!isSurplus || backup === this.#newest) continue;
        if (!backup.isUnlabeled || ((await this.#loads(store, backup)) && !this.#isForeign(backup)))
          await store.remove(backup.name);
      }
    });
  }

  #isForeign({ isUnlabeled, verdict }: Backup): boolean {
    return isUnlabeled === true && verdict !== undefined && verdict.clusterName !== this.#clusterName();
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    const done = this.#queue.then(work);
    // The caller receives the error.
    this.#queue = done.catch(() => undefined);
    return done;
  }

  /** Ignores unrelated files, other clusters' and a bucket's unlabeled ones, which cannot be read. */
  #dated(names: readonly string[]): Backup[] {
    const [wallMs, nowMs] = [this.#clock.nowMs(), this.#clock.monotonicMs()];
    const known = new Map(this.#backups.map((backup) => [backup.name, backup]));
    return names
      .flatMap((name) => {
        const ownMs = savedAt(name, this.#clusterName());
        const savedMs = ownMs ?? (this.destination.isDirectory ? savedAt(name, undefined) : undefined);
        if (savedMs === undefined) return [];
        const before = known.get(name);
        if (before !== undefined && before.listedMs === undefined) return before;
        const listedMs = before?.listedMs ?? nowMs;
        const takenMs = Math.min(listedMs, nowMs - (wallMs - savedMs));
        const isPlausible = savedMs <= wallMs + MAX_SKEW_MS;
        return {
          name,
          orderMs: takenMs,
          listedMs,
          ...before,
          isUnlabeled: ownMs === undefined,
          takenMs: isPlausible ? takenMs : undefined,
        };
      })
      .sort((a, b) => b.orderMs - a.orderMs || (a.name < b.name ? 1 : -1));
  }

  async #newestThatLoads(store: SnapshotStore): Promise<Backup | undefined> {
    for (const backup of this.#backups)
      if (backup.takenMs !== undefined && (await this.#loads(store, backup)) && !this.#isForeign(backup))
        return backup;
    return undefined;
  }

  async #loads({ files }: SnapshotStore, backup: Backup): Promise<boolean> {
    if (files === undefined) return true;
    const version = (await files.stat(backup.name))?.version;
    if (version === undefined) return false;
    if (backup.verdict?.version === version) return backup.verdict.loads;
    try {
      backup.verdict = { version, loads: true, clusterName: await files.load(backup.name) };
      return true;
    } catch (error) {
      this.#log.error('a backup does not load', { name: backup.name, error: messageOf(error) });
      // A failed system call says nothing about the contents, so it is retried.
      if (!(error instanceof Error && 'syscall' in error)) backup.verdict = { version, loads: false };
      return false;
    }
  }
}

/** Such as `consul-2026-12-24T06-30-00.000Z-5f0c2a9e41d7b368.snap`. Some file systems do not allow colons. */
function nameOf(nowMs: number, clusterName: string | undefined): string {
  return `consul-${new Date(nowMs).toISOString().replaceAll(':', '-')}${clusterName ? `-${clusterName}` : ''}.snap`;
}

function savedAt(name: string, clusterName: string | undefined): number | undefined {
  const [, day, hour, rest, owner] =
    /^consul-(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d-\d\d\.\d{3}Z)(?:-([\w.]+))?\.snap$/.exec(name) ?? [];
  const ms = Date.parse(`${day}T${hour}:${rest?.replace('-', ':')}`);
  return Number.isNaN(ms) || owner !== clusterName ? undefined : ms;
}
