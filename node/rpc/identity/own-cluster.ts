/** The cluster that an agent belongs to, and the checks that keep other clusters out of its gossip, RPCs and requests. */

import {
  type ClusterIdentity,
  clusterName,
  describeCluster,
  formatIdentity,
  isSameCluster,
  parseIdentity,
  parseReport,
} from '../../../shared/cluster-identity.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Env } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import { retrySystemErrors } from '../../../shared/node/system-errors.ts';
import type { Hello } from '../../../shared/wire/hello.ts';
import type { ServerGuard } from '../connection-pool.ts';
import { CLUSTER_TAG, type PoolMember, serverMember } from '../server-members.ts';
import { encodeRecord, type IdentityRecord, type IdentityStore } from './identity-store.ts';
import type { Probe } from './probe.ts';

const UNRECOVERED_SURVIVOR =
  'Do not move a server that peers.json lists but that was not recovered: recover it with the same file, or writes can be lost. ';

export type LanMember = PoolMember & { readonly port: number };

/** See `GossipPool`. */
interface LanPool {
  members(): readonly LanMember[];
  join(addresses: readonly string[], ignoreOldEvents: boolean): Promise<number>;
  peek(
    addresses: readonly string[],
  ): Promise<{ readonly members: readonly LanMember[]; readonly isComplete: boolean }>;
}

export interface OwnClusterOptions {
  readonly nodeName: string;
  readonly nodeId: string;
  readonly datacenter: string;
  readonly store: IdentityStore;
  readonly lan: () => LanPool;
  /** `retry_join` and `start_join` after cloud discovery. Undefined if there are none. */
  readonly joinAddresses: (() => Promise<readonly string[]>) | undefined;
  readonly probe: Probe;
  readonly env: Env;
  readonly log: Logger;
}

/** The agent has moved to a cluster with another ID (`replaced`), or to another side of a recovery (`recovered`). */
export type IdentityChange = 'updated' | 'recovered' | 'replaced';

interface Refusal {
  readonly text: string;
  readonly identity: ClusterIdentity;
  readonly nodeIds: ReadonlySet<string | undefined>;
  readonly atMs: number;
}

export const SURVEY_MS = 2000;
/** How long `doctor` reports a refused join. */
const REFUSAL_MS = 300_000;
/** Bounds the servers that one survey contacts from each source. */
const MAX_SURVEYED = 16;

/**
 * A peer without an identity is new or runs an older release, and passes every check.
 * Invariant: `#tag` is the formatted `identity`.
 */
export abstract class OwnCluster implements ServerGuard {
  /** See `ANCESTORS_HEADER`. A running server replaces it with a read of its state. */
  ancestors = (): readonly string[] | undefined => undefined;
  protected readonly options: OwnClusterOptions;
  /** The servers that were refused, by RPC address. A survey finds out whether they run. */
  protected readonly refused = new LruCache<string, { atMs: number; member: LanMember | undefined }>(
    MAX_SURVEYED,
  );
  readonly #listeners = new Set<(change: IdentityChange) => void>();
  #record: IdentityRecord | undefined;
  #tag: string | undefined;
  #saved: Promise<void> = Promise.resolve();
  /** Ends the retries of the latest save. */
  #saving = new AbortController();
  #refusal: Refusal | undefined;

  constructor(options: OwnClusterOptions) {
    this.options = options;
  }

  /** Undefined during a recovery, which is announced only once it is committed, because 0.6.0 acts on the news. */
  get identity(): ClusterIdentity | undefined {
    return this.#record?.recovering === undefined ? this.#record?.identity : undefined;
  }

  /** The identity that the agent's servers and Raft peers must have. */
  get raftIdentity(): ClusterIdentity | undefined {
    return this.#record?.recovering ?? this.#record?.identity;
  }

  /** The ID of the last other cluster that a client agent has belonged to. */
  get formerId(): string | undefined {
    return this.#record?.formerIds?.findLast((id) => id !== this.identity?.id);
  }

  /** The value of `CLUSTER_TAG`. */
  get tag(): string | undefined {
    return this.#tag;
  }

  /** Why a member of another cluster was refused within the last five minutes, unless one of the two has moved since. */
  get recentRefusal(): string | undefined {
    const refusal = this.#refusal;
    if (refusal === undefined || !this.isForeign(refusal.identity)) return undefined;
    const hasMoved = identitiesOf(this.options.lan().members()).some(
      ({ identity, member }) =>
        member.name !== this.options.nodeName &&
        refusal.nodeIds.has(member.tags.id) &&
        !this.isForeign(identity),
    );
    return !hasMoved && this.nowMs() - refusal.atMs < REFUSAL_MS ? refusal.text : undefined;
  }

  /** The identity fields of a server's RPC handshake, and of a pool listing. */
  abstract greeting(): Partial<Hello>;

  /** Call every `SURVEY_MS`. It sends no request while all is well, and never rejects. */
  abstract survey(): Promise<void>;

  /** @throws Error if the stored identity is damaged */
  async load(): Promise<void> {
    this.#set(await this.options.store.load());
  }

  /** Resolves once nothing is being written. */
  close(): Promise<void> {
    this.#saving.abort();
    return this.#saved;
  }

  subscribe(listener: (change: IdentityChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /**
   * @param members one member's announcement, or the whole list of a join. A list may still hold members of a replaced
   * cluster, which are then refused one by one.
   * @returns the reason to refuse them
   */
  gossipProblem(members: readonly LanMember[], isJoin: boolean): string | undefined {
    const known = identitiesOf(isJoin ? members : members.slice(-1));
    const first = known.find(({ member }) => member.tags.role === 'consul') ?? known[0];
    // Until its recovery is committed, a server keeps the members that are about to follow it.
    const before = this.#record?.identity;
    const isAccepted = (identity: ClusterIdentity) =>
      before === undefined || isSameCluster(before, identity) || !this.isForeign(identity);
    if (first === undefined || known.some(({ identity }) => isAccepted(identity))) return undefined;
    // Gossip must see a claim about this agent to refute it.
    if (!isJoin && this.#isSelf(first.member)) return undefined;
    for (const { member } of known) this.noteRefused(serverMember(member)?.address, member);
    const who = `Member '${first.member.name}'`;
    return isJoin
      ? this.refuse(
          who,
          first.identity,
          members.map(({ tags }) => tags.id),
        )
      : this.conflict(who, first.identity);
  }

  serverProblem(address: string, { cluster, datacenter }: Hello): string | undefined {
    const [own, report] = [this.raftIdentity, parseReport(cluster)];
    if (own === undefined || report === undefined || datacenter !== this.options.datacenter) return undefined;
    if (report === 'empty')
      return `Server ${address} has no data or an unfinished recovery, and has not joined ${describeCluster(own)}`;
    if (!this.isForeign(report)) return undefined;
    this.noteRefused(address);
    return this.conflict(`Server ${address}`, report);
  }

  /** @param wanted the identity in a gateway's request @returns the reason not to serve it */
  requestProblem(wanted: string): string | undefined {
    const identity = wanted === this.#tag ? undefined : parseIdentity(wanted);
    const report = identity && parseReport(this.greeting().cluster);
    if (identity === undefined || report === undefined) return undefined;
    if (report !== 'empty' && isSameCluster(report, identity)) return undefined;
    const own = report === 'empty' ? 'no cluster yet' : describeCluster(report);
    return `The request is for ${describeCluster(identity)}, but agent '${this.options.nodeName}' belongs to ${own}`;
  }

  protected get record(): IdentityRecord | undefined {
    return this.#record;
  }

  protected get hasRefused(): boolean {
    return this.#refusal !== undefined;
  }

  protected nowMs(): number {
    return this.options.env.clock.monotonicMs();
  }

  protected isForeign(other: ClusterIdentity): boolean {
    return this.raftIdentity !== undefined && !isSameCluster(this.raftIdentity, other);
  }

  /** This datacenter's servers by RPC address, in the order of `statuses`. */
  protected serversAmong(
    members: readonly LanMember[],
    statuses: readonly string[] = ['alive', 'none', 'failed'],
  ): Map<string, LanMember> {
    const servers = new Map<string, LanMember>();
    for (const member of statuses.flatMap((each) => members.filter(({ status }) => status === each))) {
      const server = serverMember(member);
      if (
        server?.datacenter === this.options.datacenter &&
        servers.size < MAX_SURVEYED &&
        !servers.has(server.address)
      )
        servers.set(server.address, member);
    }
    return servers;
  }

  /** Saves in the background. An agent learns a lost identity again from its peers or its log. */
  protected update(record: IdentityRecord | undefined, change: IdentityChange = 'updated'): void {
    const { env, log, store } = this.options;
    if ((record && encodeRecord(record)) === (this.#record && encodeRecord(this.#record))) return;
    const before = this.#tag;
    this.#set(record);
    const report = (error: unknown): void =>
      log.error('failed to save the cluster identity', { error: messageOf(error) });
    this.#saving.abort();
    this.#saving = new AbortController();
    const retries = { clock: env.clock, signal: this.#saving.signal, onRetry: report };
    this.#saved = retrySystemErrors(() => store.save(record), retries).catch(report);
    if (this.#tag === before) return;
    this.#refusal = undefined;
    if (this.identity !== undefined) log.info(`this agent belongs to ${describeCluster(this.identity)}`);
    for (const listener of this.#listeners) listener(change);
  }

  protected noteRefused(address: string | undefined, member?: LanMember): void {
    if (address !== undefined)
      this.refused.set(address, { atMs: this.nowMs(), member: member ?? this.refused.get(address)?.member });
  }

  /** Like `conflict`, and also records it for `doctor`. */
  protected refuse(who: string, identity: ClusterIdentity, nodeIds: readonly (string | undefined)[]): string {
    const text = this.conflict(who, identity);
    this.#refusal = { text, identity, nodeIds: new Set(nodeIds), atMs: this.nowMs() };
    return text;
  }

  /** Names both clusters and the remedy. */
  protected conflict(who: string, other: ClusterIdentity): string {
    const [theirs, ours] = [clusterName(other), this.raftIdentity ? clusterName(this.raftIdentity) : 'none'];
    return (
      `${who} belongs to cluster ${theirs}, but this agent belongs to cluster ${ours}. ` +
      (other.id === this.raftIdentity?.id ? UNRECOVERED_SURVIVOR : '') +
      `If they belong together, run "proconsul operator move -data-dir=PATH" there with -to=${ours}, or here with -to=${theirs}`
    );
  }

  #set(record: IdentityRecord | undefined): void {
    this.#record = record;
    this.#tag = this.identity && formatIdentity(this.identity);
  }

  #isSelf({ name, address }: PoolMember): boolean {
    const { lan, nodeName } = this.options;
    return (
      name === nodeName &&
      lan()
        .members()
        .some((member) => member.name === name && member.address === address)
    );
  }
}

/** The members that announce an identity. */
export function identitiesOf<Member extends PoolMember>(
  members: readonly Member[],
): { readonly member: Member; readonly identity: ClusterIdentity }[] {
  return members.flatMap((member) => {
    const identity = parseIdentity(member.tags[CLUSTER_TAG]);
    return identity === undefined ? [] : [{ member, identity }];
  });
}
