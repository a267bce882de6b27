/** A client agent keeps to the first cluster that it meets, and leaves it only for a successor. */

import {
  type ClusterIdentity,
  type ClusterReport,
  describeCluster,
  relationOf,
  succession,
} from '../../../shared/cluster-identity.ts';
import { LruCache } from '../../../shared/collections/lru-cache.ts';
import type { Hello } from '../../../shared/wire/connection.ts';
import { type PoolMember, serverMember } from '../server-members.ts';
import { identitiesOf, OwnCluster } from './own-cluster.ts';

const SAVE_INTERVAL_MS = 60_000;
const MAX_STORED_SERVERS = 5;
const MAX_ADDRESSES = 64;

export class ClientCluster extends OwnCluster {
  /** RPC addresses where no server of this cluster was found. Gossip misses a quick restart under the same name. */
  #vacated = new LruCache<string, true>(MAX_ADDRESSES);
  /** The servers' wall clock minus the local monotonic clock. */
  #offsetMs: number | undefined;
  #aliveMs: number | undefined;

  report(): ClusterReport | undefined {
    const { record } = this;
    return record && { identity: record.identity, aliveMs: this.#aliveMs ?? record.aliveMs };
  }

  get formerServers(): readonly string[] {
    return this.record?.servers ?? [];
  }

  /** Whether gossip shows a live server of this agent's cluster. */
  hasLiveServer(): boolean {
    const servers = this.options
      .members()
      .filter(({ status, tags }) => status === 'alive' && tags.role === 'consul');
    return identitiesOf(servers).some(
      ({ identity, member }) =>
        !this.isForeign(identity) && !this.#vacated.has(serverMember(member)?.address ?? ''),
    );
  }

  observe(members: readonly PoolMember[]): void {
    for (const { identity, member } of identitiesOf(members))
      if (this.identity !== undefined || (member.tags.role === 'consul' && member.status === 'alive'))
        this.#learn(identity);
  }

  override heard(): void {
    if (this.#offsetMs === undefined) return;
    this.#aliveMs = Math.floor(this.options.clock.monotonicMs() + this.#offsetMs);
    if (Math.abs(this.#aliveMs - (this.record?.aliveMs ?? 0)) > SAVE_INTERVAL_MS) this.#save();
  }

  override missed(address: string): void {
    this.#vacated.set(address, true);
  }

  override close(): Promise<void> {
    this.#save();
    return super.close();
  }

  override gossipProblem(members: readonly PoolMember[]): string | undefined {
    for (const { identity, member } of identitiesOf(members)) {
      const address = serverMember(member)?.address;
      // Gossip remembers a predecessor's dead servers, so only a handshake shows that it is back.
      if (
        address !== undefined &&
        this.isForeign(identity) &&
        identity.createdMs > (this.identity?.createdMs ?? 0)
      )
        this.#metForeign(address, identity);
    }
    return super.gossipProblem(members);
  }

  override greeted(address: string, hello: Hello): void {
    this.#vacated.delete(address);
    super.greeted(address, hello);
  }

  protected met(address: string, report: ClusterReport): void {
    if (report === 'empty') return;
    if (this.isForeign(report.identity)) this.#metForeign(address, report.identity);
    if (this.isForeign(report.identity)) return;
    this.#learn(report.identity);
    this.#offsetMs = report.aliveMs - this.options.clock.monotonicMs();
    this.heard();
  }

  #learn(identity: ClusterIdentity): void {
    const { record } = this;
    if (record === undefined) {
      // A lower bound, until a handshake tells the time.
      this.#offsetMs = identity.createdMs - this.options.clock.monotonicMs();
      this.update({ identity, aliveMs: identity.createdMs });
    } else if (relationOf(record.identity, identity) === 'recovered') this.update({ ...record, identity });
  }

  #metForeign(address: string, identity: ClusterIdentity): void {
    const { record } = this;
    this.#vacated.set(address, true);
    if (record === undefined || this.hasLiveServer()) return;
    const next = succession({ ...record, aliveMs: this.#aliveMs ?? record.aliveMs }, identity);
    if (next === undefined) return;
    this.options.log.warn(`${describeCluster(identity)} has replaced ${describeCluster(record.identity)}`);
    this.#vacated = new LruCache(MAX_ADDRESSES);
    this.#offsetMs = undefined;
    this.#aliveMs = undefined;
    this.update(next, 'replaced');
  }

  #save(): void {
    const { record } = this;
    if (record === undefined || this.#aliveMs === undefined) return;
    const live = this.options
      .members()
      .flatMap((member) => (member.status === 'alive' && serverMember(member)?.address) || []);
    this.update({
      ...record,
      aliveMs: this.#aliveMs,
      servers: live.length > 0 ? live.slice(0, MAX_STORED_SERVERS) : record.servers,
    });
  }
}
