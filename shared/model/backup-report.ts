/** A server's view of its scheduled snapshots. `doctor` reads it from `/v1/agent/self`, because metrics lag by ten seconds. */
export interface BackupReport {
  /** The age of the newest snapshot that loaded, or -1 if none is known. */
  readonly AgeSeconds: number;
  readonly IntervalSeconds: number;
  /** The number of destinations whose contents or dates are unknown. */
  readonly Unchecked: number;
}
