/** Prevents a server with obsolete state from rejoining the cluster (`server_rejoin_age_max`). */

import { readFileSync } from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type Clock, repeat } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { formatDurationMs } from '../../shared/formats/durations.ts';
import type { Logger } from '../../shared/log.ts';

/** The same file name and format as Consul's. */
const FILE = 'server_metadata.json';
const WRITE_INTERVAL_MS = 3_600_000;
const CHECK_MS = 1000;

/**
 * @param maxAgeMs 0 for no limit
 * @throws Error if the server last ran more than `maxAgeMs` ago
 */
export function refuseOldServer(dataDir: string, maxAgeMs: number, clock: Clock): void {
  const lastSeenMs = lastSeen(dataDir);
  if (maxAgeMs === 0 || lastSeenMs === undefined || clock.nowMs() - lastSeenMs <= maxAgeMs) return;
  throw new Error(
    `refusing to rejoin cluster because server has been offline for more than the configured server_rejoin_age_max (${formatDurationMs(maxAgeMs)}): ` +
      `it last ran at ${new Date(lastSeenMs).toJSON()}, and the clock shows ${new Date(clock.nowMs()).toJSON()}. ` +
      'If the clock is right, raise or remove the setting to start with the existing data. ' +
      'An empty data directory is safe only while the other servers have a leader.',
  );
}

/**
 * Keeps a stored timestamp within an hour of the wall clock, also when that jumps.
 *
 * @returns a stop function that writes the final timestamp
 */
export function recordLastSeen(dataDir: string, clock: Clock, log: Logger): () => Promise<void> {
  let recordedMs = Number.NEGATIVE_INFINITY;
  let written = Promise.resolve();
  const write = async () => {
    try {
      const text = JSON.stringify({ last_seen_unix: Math.floor(clock.nowMs() / 1000) });
      await writeFile(join(dataDir, FILE), text, { mode: 0o600 });
    } catch (error) {
      log.error('failed to write server metadata', { error: messageOf(error) });
    }
  };
  const tick = () => {
    if (Math.abs(clock.nowMs() - recordedMs) < WRITE_INTERVAL_MS) return;
    recordedMs = clock.nowMs();
    written = written.then(write);
  };
  tick();
  const timer = repeat(clock, CHECK_MS, tick);
  return () => {
    timer.cancel();
    // An earlier write that finished later would replace the final timestamp.
    return written.then(write);
  };
}

/** Returns undefined if there is no record, as on the first start. */
function lastSeen(dataDir: string): number | undefined {
  try {
    const { last_seen_unix: seconds } = JSON.parse(readFileSync(join(dataDir, FILE), 'utf8'));
    return Number.isSafeInteger(seconds) ? seconds * 1000 : undefined;
  } catch {
    // The file is missing or was truncated by a crash. Raft's own checks still apply.
    return undefined;
  }
}
