/** A simulated replicated log with the real state machine on each server, leader changes and follower lag. */

import type { LogIndex, StateMachine, Term } from '../../node/raft/types.ts';
import { ReadCache } from '../../node/server/reads/read-cache.ts';
import { type Command, encodeCommand } from '../../node/server/writes/commands.ts';
import { createStateMachine } from '../../node/server/writes/fsm.ts';
import { Store } from '../../node/state/store.ts';
import { type Env, randomInt } from '../../shared/env.ts';
import { ConsulError, noClusterLeader } from '../../shared/errors.ts';

const FIRST_INDEX = 10;
const MAX_COMMIT_MS = 10;
const MAX_LAG_MS = 200;

export interface Replica {
  readonly store: Store;
  readonly readCache: ReadCache;
  readonly machine: StateMachine;
  applied: number;
}

interface Entry {
  readonly data: Uint8Array;
  readonly term: number;
  readonly settle: (result: unknown) => void;
  readonly fail: (error: ConsulError) => void;
}

/**
 * Invariants: `committed` only grows; a replica has applied a prefix of it; the leader has applied all of it; entries
 * of a term are committed in the order in which they were proposed.
 */
export class ReplicatedLog {
  readonly replicas: readonly Replica[];
  /** Index into `replicas`. */
  leader: number | undefined;
  term = 0;
  readonly #committed: Uint8Array[] = [];
  #pending: Entry[] = [];
  readonly #env: Env;
  readonly #onCommit: (store: Store) => void;

  /** @param onCommit called with the leader's state after every command */
  constructor(servers: number, env: Env, onCommit: (store: Store) => void) {
    this.#env = env;
    this.#onCommit = onCommit;
    this.replicas = Array.from({ length: servers }, () => {
      const store = new Store();
      return { store, readCache: new ReadCache(store, env), machine: createStateMachine(store), applied: 0 };
    });
  }

  /** Proposes a command. Rejects with the real errors if leadership is lost. */
  propose(command: Command, term: number): Promise<unknown> {
    if (this.leader === undefined || term !== this.term) return Promise.reject(noClusterLeader());
    const { promise, resolve, reject } = Promise.withResolvers<unknown>();
    const entry = { data: encodeCommand(command), term, settle: resolve, fail: reject };
    this.#pending.push(entry);
    const { clock, random } = this.#env;
    clock.setTimer(1 + random.next() * MAX_COMMIT_MS, () => this.#commitUpTo(entry));
    return promise;
  }

  /**
   * Removes the leader. Pending entries fail with an unknown outcome, and a random prefix of them commits
   * later.
   */
  depose(): void {
    this.leader = undefined;
    const surviving = randomInt(this.#env.random, this.#pending.length + 1);
    const lost = new ConsulError('outcome-unknown', 500, 'leadership lost while committing log');
    for (const entry of this.#pending) entry.fail(lost);
    this.#pending = this.#pending.slice(0, surviving);
  }

  elect(server: number): void {
    this.term++;
    this.leader = server;
    this.#applyTo(server, this.#committed.length);
    for (const { data } of this.#pending.splice(0)) this.#commit(data);
  }

  #commitUpTo(last: Entry): void {
    if (last.term !== this.term || this.leader === undefined || !this.#pending.includes(last)) return;
    for (;;) {
      const entry = this.#pending.shift();
      if (entry === undefined) return;
      entry.settle(this.#commit(entry.data));
      if (entry === last) return;
    }
  }

  #commit(data: Uint8Array): unknown {
    const leader = this.leader;
    if (leader === undefined) throw new Error('no leader');
    this.#committed.push(data);
    const result = this.#applyTo(leader, this.#committed.length);
    const upTo = this.#committed.length;
    const { clock, random } = this.#env;
    for (let at = 0; at < this.replicas.length; at++)
      if (at !== leader) clock.setTimer(random.next() * MAX_LAG_MS, () => this.#applyTo(at, upTo));
    this.#onCommit(this.#replica(leader).store);
    return result;
  }

  #applyTo(server: number, upTo: number): unknown {
    const replica = this.#replica(server);
    let result: unknown;
    while (replica.applied < upTo) {
      const data = this.#committed[replica.applied] as Uint8Array;
      const index = (FIRST_INDEX + replica.applied) as LogIndex;
      result = replica.machine.apply(data, index, 1 as Term);
      replica.applied++;
    }
    return result;
  }

  #replica(server: number): Replica {
    const replica = this.replicas[server];
    if (replica === undefined) throw new Error(`no server ${server}`);
    return replica;
  }
}
