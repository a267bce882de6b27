/** Fake dependencies for testing the leader's tasks. */

import { silentLogger } from '../../../shared/log.ts';
import { DEFAULT_AUTOPILOT } from '../../../shared/model/autopilot.ts';
import { simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { AgentTokens } from '../../acl/agent-tokens.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { Metrics } from '../../lib/metrics.ts';
import { serverMember } from '../../rpc/server-members.ts';
import { Tables } from '../../state/tables.ts';
import { WatchRegistry } from '../../state/watch-registry.ts';
import { ClockGuard } from '../clock-guard.ts';
import { DoubtfulTokens } from '../doubtful-tokens.ts';
import type { LeaderContext } from '../leader/leader-context.ts';
import { FakeLan } from './fake-gossip.ts';
import { FakeRaft } from './fake-raft.ts';

const EMPTY = new Tables();

/** Defaults to server n1 in dc1, with an empty state that accepts every write. */
export function fakeLeaderContext(parts: Partial<LeaderContext> = {}): LeaderContext {
  const lan = parts.lan ?? new FakeLan().pool('n1');
  const env = parts.env ?? simulatedEnv(1);
  return {
    ...DEFAULT_CONFIG,
    nodeName: 'n1',
    nodeId: 'id-n1',
    env,
    clockGuard: new ClockGuard(env.clock, silentLogger, () => []),
    doubtfulTokens: new DoubtfulTokens(env.clock),
    log: silentLogger,
    raft: new FakeRaft(),
    lan,
    wan: undefined,
    state: { read: () => [] as never, write: async () => true as never },
    tables: () => EMPTY,
    stateWatches: new WatchRegistry(),
    read: () => Promise.reject(new Error('not used')),
    agentTokens: new AgentTokens(DEFAULT_CONFIG.acl.tokens),
    saveSnapshot: () => Promise.reject(new Error('not used')),
    backups: [],
    metrics: new Metrics(),
    propose: async () => true,
    settings: () => DEFAULT_AUTOPILOT,
    servers: () => lan.members().flatMap((member) => serverMember(member) ?? []),
    isLeaving: () => false,
    newestIndex: () => 0,
    heartbeatMs: 100,
    reconcileIntervalMs: 60_000,
    ...parts,
  };
}
