/** The storage interface for scheduled snapshots. */

/** All methods reject with an `Error` that names the failed operation. */
export interface SnapshotStore {
  /** Lists all file names, including unrelated ones, in any order. */
  names(): Promise<readonly string[]>;
  /**
   * Saves atomically: the file appears only once it is complete and verified.
   *
   * @param archive opens the archive stream; not called if the store is unavailable
   */
  save(name: string, archive: () => Promise<AsyncIterable<Uint8Array>>): Promise<void>;
  remove(name: string): Promise<void>;
}
