/** Announces lost log lines in gossip, where `doctor` sees them for every agent. */

import { type Clock, repeat, type Timer } from '../../shared/env.ts';
import { totalLostLines } from '../../shared/node/log-output.ts';
import { recentLosses } from '../../shared/telemetry/recent-losses.ts';
import type { GossipPool } from '../gossip/types.ts';
import { LOST_LINES_TAG } from '../rpc/server-members.ts';
import { setTag } from './gossip-tags.ts';

const INTERVAL_MS = 10_000;

export function watchLog(lan: GossipPool, clock: Clock): Timer {
  const hasLostLines = recentLosses(totalLostLines, clock);
  return repeat(clock, INTERVAL_MS, () => {
    try {
      setTag(lan, LOST_LINES_TAG, hasLostLines() ? '1' : undefined);
    } catch {
      // Gossip has stopped, or the tags are full. The metric still counts the lines.
    }
  });
}
