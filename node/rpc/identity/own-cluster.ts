/** The cluster that an agent belongs to, and the checks that keep other clusters out of its gossip, RPCs and requests. */

import {
  type ClusterIdentity,
  type ClusterReport,
  describeCluster,
  formatIdentity,
  formatReport,
  parseIdentity,
  parseReport,
  relationOf,
} from '../../../shared/cluster-identity.ts';
import type { Clock } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import type { Logger } from '../../../shared/log.ts';
import type { Hello } from '../../../shared/wire/connection.ts';
import { CLUSTER_TAG, type PoolMember } from '../server-members.ts';
import type { IdentityRecord, IdentityStore } from './identity-store.ts';

export interface OwnClusterOptions {
  readonly nodeName: string;
  readonly datacenter: string;
  readonly store: IdentityStore;
  /** The members of the LAN pool. */
  readonly members: () => readonly PoolMember[];
  readonly clock: Clock;
  readonly log: Logger;
}

/** `replaced`: the agent has moved to another cluster. */
export type IdentityChange = 'updated' | 'replaced';

/** How long `doctor` reports a refused server. */
const REFUSAL_MS = 300_000;

/**
 * A peer without an identity is new or runs an older release, and passes every check.
 * Invariant: `#text` is the formatted identity of `#record`.
 */
export abstract class OwnCluster {
  protected readonly options: OwnClusterOptions;
  readonly #listeners = new Set<(change: IdentityChange) => void>();
  #record: IdentityRecord | undefined;
  #text: string | undefined;
  #saved: Promise<void> = Promise.resolve();
  #refusal: { readonly text: string; readonly identity: ClusterIdentity; readonly atMs: number } | undefined;
  /** The node IDs in the refused gossip message. */
  #refusedIds: ReadonlySet<string | undefined> | undefined;

  constructor(options: OwnClusterOptions) {
    this.options = options;
  }

  get identity(): ClusterIdentity | undefined {
    return this.#record?.identity;
  }

  /** The value of `CLUSTER_TAG`. */
  get tag(): string | undefined {
    return this.#text;
  }

  /** Why a member of another cluster was refused within the last five minutes. */
  get recentRefusal(): string | undefined {
    const refusal = this.#refusal;
    if (refusal === undefined || !this.isForeign(refusal.identity)) return undefined;
    // A lost cluster's client agent is refused once before it follows this one.
    const members = identitiesOf(this.options.members());
    if (
      members.some(
        ({ identity, member }) => this.#refusedIds?.has(member.tags.id) && !this.isForeign(identity),
      )
    )
      return undefined;
    return this.options.clock.monotonicMs() - refusal.atMs < REFUSAL_MS ? refusal.text : undefined;
  }

  abstract report(): ClusterReport | undefined;

  /** Learns from the members that gossip has accepted. */
  abstract observe(members: readonly PoolMember[]): void;

  /** Call for every response from a server. */
  heard(): void {}

  /** Call when a dial fails or its handshake is refused. */
  missed(_address: string): void {}

  /** @throws Error if the stored identity is damaged */
  async load(): Promise<void> {
    this.#set(await this.options.store.load());
  }

  /** Resolves once nothing is being written. */
  close(): Promise<void> {
    return this.#saved;
  }

  subscribe(listener: (change: IdentityChange) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** The identity fields of a server's RPC handshake. */
  greeting(): Pick<Hello, 'cluster' | 'datacenter'> {
    const report = this.report();
    return report === undefined ? {} : { cluster: formatReport(report), datacenter: this.options.datacenter };
  }

  /**
   * @param members one member's announcement, or the whole list of a join. A list may still hold members of a replaced
   * cluster, which are then refused one by one.
   * @returns the reason to refuse them
   */
  gossipProblem(members: readonly PoolMember[]): string | undefined {
    const { nodeName } = this.options;
    // Gossip must see a claim about this agent's name to refute it.
    if (members.length === 1 && members[0]?.name === nodeName && members[0].address === this.#address())
      return undefined;
    const known = identitiesOf(members);
    const first = known.find(({ member }) => member.tags.role === 'consul') ?? known[0];
    if (first === undefined || known.some(({ identity }) => !this.isForeign(identity))) return undefined;
    const text = this.refuse(`Member '${first.member.name}'`, first.identity);
    this.#refusedIds = new Set(members.map(({ tags }) => tags.id));
    return text;
  }

  /** Learns from the handshake of a server that this agent has dialled. */
  greeted(address: string, { cluster, datacenter }: Hello): void {
    const report = parseReport(cluster);
    if (report !== undefined && datacenter === this.options.datacenter) this.met(address, report);
  }

  /** @returns the reason to send no RPC to the server */
  serverProblem(address: string, { cluster, datacenter }: Hello): string | undefined {
    const [own, report] = [this.identity, parseReport(cluster)];
    if (own === undefined || report === undefined || datacenter !== this.options.datacenter) return undefined;
    if (report === 'empty')
      return `Server ${address} has no data, and has not joined ${describeCluster(own)}`;
    const relation = relationOf(own, report.identity);
    return relation === 'foreign' || relation === 'outdated'
      ? this.refuse(`Server ${address}`, report.identity)
      : undefined;
  }

  /** @param wanted the identity in a gateway's request @returns the reason not to serve it */
  requestProblem(wanted: string): string | undefined {
    const identity = wanted === this.#text ? undefined : parseIdentity(wanted);
    const report = identity && this.report();
    if (identity === undefined || report === undefined) return undefined;
    if (report !== 'empty' && ['same', 'outdated'].includes(relationOf(report.identity, identity)))
      return undefined;
    const own = report === 'empty' ? 'no cluster yet' : describeCluster(report.identity);
    return `The request is for ${describeCluster(identity)}, but agent '${this.options.nodeName}' belongs to ${own}`;
  }

  protected abstract met(address: string, report: ClusterReport): void;

  protected get record(): IdentityRecord | undefined {
    return this.#record;
  }

  protected isForeign(other: ClusterIdentity): boolean {
    return this.identity !== undefined && relationOf(this.identity, other) === 'foreign';
  }

  /** Saves in the background. An agent learns a lost identity again from its peers or its log. */
  protected update(record: IdentityRecord | undefined, change: IdentityChange = 'updated'): void {
    const { log, store } = this.options;
    const before = this.#text;
    this.#set(record);
    this.#saved = store
      .save(record)
      .catch((error: unknown) =>
        log.error('failed to save the cluster identity', { error: messageOf(error) }),
      );
    if (this.#text === before) return;
    if (record !== undefined) log.info(`this agent belongs to ${describeCluster(record.identity)}`);
    for (const listener of this.#listeners) listener(change);
  }

  protected refuse(who: string, identity: ClusterIdentity, own = this.identity): string {
    const text = `${who} belongs to ${describeCluster(identity)}, but this agent belongs to ${own ? describeCluster(own) : 'none'}`;
    this.#refusedIds = undefined;
    this.#refusal = { text, identity, atMs: this.options.clock.monotonicMs() };
    return text;
  }

  #set(record: IdentityRecord | undefined): void {
    this.#record = record;
    this.#text = record && formatIdentity(record.identity);
  }

  #address(): string | undefined {
    return this.options.members().find(({ name }) => name === this.options.nodeName)?.address;
  }
}

/** The members that announce an identity. */
export function identitiesOf(
  members: readonly PoolMember[],
): { readonly member: PoolMember; readonly identity: ClusterIdentity }[] {
  return members.flatMap((member) => {
    const identity = parseIdentity(member.tags[CLUSTER_TAG]);
    return identity === undefined ? [] : [{ member, identity }];
  });
}
