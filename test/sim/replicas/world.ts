/** A secured cluster, with a ledger of acknowledged writes against which every server's answers are judged. */

import type { RaftStatus } from '../../../node/raft/types.ts';
import { type Random, shuffle } from '../../../shared/env.ts';
import { messageOf } from '../../../shared/errors.ts';
import { SERVERS, type SecuredCluster } from '../secured/cluster.ts';

export class ReplicaWorld {
  readonly cluster: SecuredCluster;
  readonly random: Random;
  /** The key `counter` has this value, and `ledger/1` to `ledger/N` exist. */
  #written = 0;

  constructor(cluster: SecuredCluster, random: Random) {
    this.cluster = cluster;
    this.random = random;
  }

  get written(): number {
    return this.#written;
  }

  status(node: string): RaftStatus {
    const { server } = this.cluster.agent(node);
    if (server === undefined) throw new Error(`${node} is no server`);
    return server.raft.status();
  }

  /** The leader, and the followers in random order. */
  roles(): { readonly leader: string; readonly follower: string; readonly other: string } {
    const leader = SERVERS.find(
      (node) => this.cluster.agent(node).host.isUp && this.status(node).role === 'leader',
    );
    const [follower, other] = shuffle(
      this.random,
      SERVERS.filter((node) => node !== leader),
    );
    if (!leader || !follower || !other) throw new Error('no leader');
    return { leader, follower, other };
  }

  async write(count = 1, via = 'gateway'): Promise<void> {
    for (let i = 0; i < count; i++) {
      const next = this.#written + 1;
      const body = ['counter', `ledger/${next}`].map((Key) => ({
        KV: { Verb: 'set', Key, Value: btoa(`${next}`) },
      }));
      await this.cluster.ok('PUT', 'txn', { body, via });
      this.#written = next;
    }
  }

  counter(via: string, query: string): Promise<number> {
    return this.cluster.ok<number>('GET', `kv/counter?raw&${query}`, { via });
  }

  /** Whether a stale read returns exactly the acknowledged writes. */
  async readsLedger(via: string): Promise<boolean> {
    const keys = await this.cluster.ok<string[]>('GET', 'kv/ledger/?keys&stale', { via });
    return keys.length === this.#written && keys.every((key) => Number(key.slice(7)) <= this.#written);
  }

  /** Like `readsLedger`, but the answer must come from the server's own state. */
  async holdsLedger(node: string): Promise<boolean> {
    const { replica, stateAgeMs } = this.status(node);
    return replica === 'ok' && stateAgeMs !== undefined && this.readsLedger(node);
  }

  async isHealthy(node: string): Promise<boolean> {
    const { text } = await this.cluster.call('GET', 'operator/autopilot/health', {
      via: this.roles().leader,
    });
    const { Servers }: { Servers: { Name: string; Healthy: boolean; Voter: boolean }[] } = JSON.parse(text);
    return Servers.some(({ Healthy, Name, Voter }) => Name === node && Healthy && Voter);
  }

  /** @returns a function that heals the link */
  cut(a: string, b: string): () => void {
    const { links } = this.cluster;
    const [from, to] = [this.cluster.ipOf(a), this.cluster.ipOf(b)];
    links.cut(from, to);
    links.cut(to, from);
    return () => {
      links.heal(from, to);
      links.heal(to, from);
    };
  }

  /** @throws Error with the violation, unless the condition holds in time. A request that hangs counts as a failure. */
  async within(limitMs: number, violation: string, holds: () => boolean | Promise<boolean>): Promise<void> {
    let [isOver, reason] = [false, ''];
    const poll = async (): Promise<boolean> => {
      for (; !isOver; await this.cluster.sleep(50)) {
        try {
          if (await holds()) return true;
        } catch (error) {
          reason = ` (${messageOf(error)})`;
        }
      }
      return false;
    };
    const hasHeld = await Promise.race([poll(), this.cluster.sleep(limitMs)]);
    isOver = true;
    check(hasHeld === true, violation + reason);
  }
}

export function check(holds: boolean, violation: string): void {
  if (!holds) throw new Error(violation);
}
