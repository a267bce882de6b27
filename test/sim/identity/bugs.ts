/** One planted bug for each rule of cluster identity. */

import type { Edit } from '../bugs.ts';
import type { Fault } from './faults.ts';

export interface IdentityBug {
  readonly name: string;
  readonly fault: Fault;
  readonly caughtBy: RegExp;
  readonly edits: readonly Edit[];
}

const bug = (
  name: string,
  fault: Fault,
  caughtBy: RegExp,
  file: string,
  find: string,
  replace: string,
): IdentityBug => ({ name, fault, caughtBy, edits: [{ file, find, replace }] });
const SERVER = 'node/rpc/identity/server-cluster.ts';
const CHOICE = 'gateway/upstream/cluster-choice.ts';
const RULES = 'shared/cluster-identity.ts';
const RECONCILER = 'node/agent/floating/placement-reconciler.ts';

export const BUGS: readonly IdentityBug[] = [
  bug(
    'gossip-accepts-any-cluster',
    'wrong-join',
    /a wrong join is refused/,
    'node/agent/pools.ts',
    ' ?? cluster.gossipProblem(members)',
    '',
  ),
  bug(
    'restore-takes-the-identity',
    'wrong-join',
    /a wrong join is refused/,
    'node/state/snapshots/restore.ts',
    'keepIdentity(tables, restored);',
    '',
  ),
  bug(
    'any-cluster-is-a-successor',
    'wrong-join',
    /keeps to its cluster/,
    RULES,
    ' || identity.createdMs <= aliveMs',
    '',
  ),
  bug(
    'requests-name-no-cluster',
    'wrong-join',
    /a gateway keeps to its cluster/,
    CHOICE,
    '[CLUSTER_HEADER, header, ...headers]',
    'headers',
  ),
  bug(
    'recovery-is-not-counted',
    'dropped-server',
    /recovered|keeps its log/,
    'node/raft/driver/open.ts',
    'await onRecovery?.(',
    'void (',
  ),
  bug(
    'raft-accepts-any-cluster',
    'wrong-join',
    /follows one cluster|there is a leader/,
    SERVER,
    "relationOf(own, identity) !== 'same'",
    'false',
  ),
  bug(
    'client-uses-dropped-servers',
    'dropped-server',
    /client\d reads the recovered/,
    'node/rpc/identity/own-cluster.ts',
    " || relation === 'outdated'",
    '',
  ),
  bug(
    'gateway-uses-dropped-servers',
    'dropped-server',
    /gateway reads the recovered/,
    CHOICE,
    " || relation === 'outdated'",
    '',
  ),
  bug(
    'dropped-server-keeps-its-log',
    'dropped-server',
    /server\d reads recovered/,
    SERVER,
    '    onDropped();',
    '',
  ),
  bug(
    'agent-discards-its-services',
    'servers-wiped',
    /the services return/,
    RECONCILER,
    'this.orphans.keepAll();',
    '',
  ),
  bug(
    'gateway-awaits-no-service',
    'servers-wiped',
    /discovery keeps|stored responses/,
    'gateway/layers.ts',
    'upstream.awaited.layer,',
    '',
  ),
  bug(
    'predecessor-is-forgotten',
    'servers-wiped',
    /the services return/,
    RULES,
    ', predecessor: known.identity',
    '',
  ),
  bug(
    'dead-server-is-promoted',
    'dropped-server',
    /gets no vote|the survivor leads/,
    'node/server/leader/raft-membership.ts',
    'progress.matchIndex > 0 &&',
    '',
  ),
];
