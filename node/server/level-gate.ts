/** Withholds everything above the cluster's protocol level, and refuses Raft peers below it. */

import type { ConsulError } from '../../shared/errors.ts';
import { MIN_PEER_LEVEL, outdatedPeerText, SUPPORTED_LEVEL } from '../../shared/wire/protocol-level.ts';
import type { RaftNode } from '../raft/types.ts';
import { levelOfCall, upgradeRequired } from '../rpc/call-level.ts';
import { memberOfPeer, type ServerMember } from '../rpc/server-members.ts';
import { adoptFormerItems } from '../state/catalog/absent-items.ts';
import { touchAddressless } from '../state/catalog/floating-records.ts';
import { clusterLevel, raiseClusterLevel } from '../state/cluster-level.ts';
import type { Tables } from '../state/tables.ts';
import { dropUnboundResults } from '../state/writes/write-sessions.ts';
import { logCommand } from './commands/commands.ts';

/** The only command that is logged above the cluster's level: `LevelGate.commonLevel` gates it. */
export const levelRaised = logCommand('protocol-level', (change, { level }: { level: number }) => {
  const { tables } = change;
  const former = clusterLevel(tables);
  raiseClusterLevel(tables, level);
  if (former < 11) for (const record of tables.floating.values()) touchAddressless(change, record);
  if (level >= 4) dropUnboundResults(tables);
  adoptFormerItems(tables);
});

export interface LevelGateOptions {
  readonly nodeId: string;
  readonly raft: Pick<RaftNode, 'status'>;
  readonly tables: () => Tables;
  /** The datacenter's servers according to gossip, in any status. */
  readonly servers: () => readonly ServerMember[];
}

export class LevelGate {
  readonly #options: LevelGateOptions;

  constructor(options: LevelGateOptions) {
    this.#options = options;
  }

  get level(): number {
    return clusterLevel(this.#options.tables());
  }

  /**
   * The highest level that all Raft members support, including non-voters and members that are down. Those below
   * `MIN_PEER_LEVEL` hold nothing back, because they are refused and receive no entry.
   */
  commonLevel(): number {
    return Math.max(MIN_PEER_LEVEL, Math.min(SUPPORTED_LEVEL, ...this.#members().map(({ level }) => level)));
  }

  /** @throws ConsulError naming the servers to upgrade, when the cluster is below `level` */
  require(level: number, feature: string): void {
    // An old data directory is below the floor until it has a leader, and must serve stale reads meanwhile.
    if (level > Math.max(MIN_PEER_LEVEL, this.level)) throw this.errorFor(level, feature);
  }

  errorFor(level: number, feature: string): ConsulError {
    const outdated = this.#members().flatMap((member) => (member.level < level ? [member.name] : []));
    return upgradeRequired(feature, level, outdated);
  }

  /** `require` for an RPC and its arguments, which a fully upgraded cluster need not inspect. */
  requireCall(name: string, args: unknown): void {
    if (this.level < SUPPORTED_LEVEL) this.require(levelOfCall(name, args), `this ${name} request`);
  }

  /** @returns why a server of this level cannot take part in Raft; undefined when it can */
  refusalOf(id: string, level: number): string | undefined {
    if (level >= Math.max(MIN_PEER_LEVEL, this.level)) return undefined;
    const name = this.#options.servers().find((server) => server.id === id)?.name ?? id;
    return (
      outdatedPeerText(`server ${name}`, level) ??
      `Refusing server ${name}: it supports protocol level ${level} and the cluster uses level ${this.level}. Upgrade it to the release of the other servers.`
    );
  }

  /** A member that gossip does not know counts as the oldest release that may be a peer. */
  #members(): readonly { readonly name: string; readonly level: number }[] {
    const { nodeId, raft, servers } = this.#options;
    const known = servers();
    return raft.status().peers.map(({ address, id }) => {
      const server = memberOfPeer(known, { address, id });
      const level = id === nodeId ? SUPPORTED_LEVEL : (server?.protocolLevel ?? MIN_PEER_LEVEL);
      return { name: server?.name ?? address, level };
    });
  }
}
