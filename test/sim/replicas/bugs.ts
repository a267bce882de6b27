/** One planted bug for each rule that protects a replica. */

import type { Edit } from '../bugs.ts';
import type { Mistake } from './mistakes.ts';

export interface ReplicaBug {
  readonly name: string;
  readonly mistake: Mistake;
  readonly caughtBy: RegExp;
  readonly edits: readonly Edit[];
}

function bug(
  name: string,
  mistake: Mistake,
  caughtBy: RegExp,
  [file, find, replace]: readonly [string, string, string],
): ReplicaBug {
  return { name, mistake, caughtBy, edits: [{ file: `node/${file}.ts`, find, replace }] };
}

export const BUGS: readonly ReplicaBug[] = [
  bug('match-index-kept', 'wiped-disk', /does not catch up/, [
    'raft/core/leader',
    'progress.forgetMatch();',
    'return;',
  ]),
  bug('heartbeat-commits-any-log', 'reverted-leader', /does not catch up|conflicts with a committed/, [
    'raft/core/follower',
    'state.log.lastTerm === state.term',
    'true',
  ]),
  bug('heartbeat-counts-as-fresh', 'full-disk', /max_stale/, [
    'server/leadership',
    'status.stateAgeMs',
    'status.lastContactMs',
  ]),
  bug('lag-counted-in-entries', 'full-disk', /acknowledges nothing/, [
    'server/leader/server-health',
    'lastIndex >= this.#commitIndexes[0]',
    'true',
  ]),
  bug('blocking-queries-stay', 'full-disk', /blocking query/, [
    'server/server-core',
    'this.#readCache.stateUnfit()',
    'void 0',
  ]),
  bug('clone-moves-peer', 'renamed-clone', /the clone|leadership lost/, [
    'server/leader/raft-membership',
    'this.#refuseClone(server);',
    '',
  ]),
  bug('clone-connects', 'exact-clone', /the clone/, [
    'server/raft-network',
    'throw new PeerRefused(duplicateIdText(from, live, address))',
    'void 0',
  ]),
  bug('clone-syncs', 'exact-clone', /catalog node/, [
    'server/server',
    'configured === undefined ||',
    'true ||',
  ]),
  bug('rows-not-hashed', 'altered-follower', /unnoticed/, [
    'server/replicas/checkpoints',
    'hash.update(chunk);',
    '',
  ]),
  bug('diverged-serves', 'altered-follower', /serves reads/, [
    'server/server-core',
    "setFit(event.condition === 'ok')",
    'setFit(true)',
  ]),
  bug('diverged-is-healthy', 'altered-follower', /is healthy/, [
    'server/leader/server-health',
    '!this.#isUnfit(peer.id)',
    'true',
  ]),
  bug('diverged-keeps-leading', 'altered-leader', /leads/, [
    'raft/core/storage-health',
    "condition === 'stuck' || state.isDiverged",
    "condition === 'stuck'",
  ]),
  bug('diverged-campaigns', 'altered-follower', /leads/, ['raft/core/election', 'state.isDiverged', 'false']),
  bug('minority-wins', 'two-altered', /minority|false alarm/, [
    'server/leader/replica-monitor',
    ' && isMajority && group.length > 1',
    '',
  ]),
  bug('min-quorum-ignored', 'two-crashes', /elect no leader/, [
    'server/leader/dead-servers',
    'minVoters(settings())',
    '0',
  ]),
];
