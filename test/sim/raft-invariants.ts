/** Checks Raft's safety properties after every simulation step. */

import type { RaftCore } from '../../node/raft/core/core.ts';
import type { LogEntry } from '../../node/raft/core/entry.ts';
import { coreOf } from '../../node/raft/testing/cluster.ts';
import type { Applied } from '../../node/raft/testing/recorder.ts';
import type { RaftNode } from '../../node/raft/types.ts';

/** A property does not hold; `message` says which and where. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

/** One server across restarts. */
export interface ObservedServer {
  readonly peer: { readonly id: string };
  /** Changes with every restart. */
  readonly incarnation: number;
  /** Undefined while it is down. */
  readonly node: RaftNode | undefined;
}

/** An entry that any server has committed. */
interface Committed {
  readonly term: number;
  readonly content: string;
  /** The term of the first server that was seen to commit it, which can be later than the entry's own. */
  readonly committedInTerm: number;
}

interface Seen {
  readonly incarnation: number;
  readonly baseIndex: number;
  readonly lastIndex: number;
  readonly lastTerm: number;
  readonly commitIndex: number;
  readonly isLeader: boolean;
}

/** An installation can fail and be repeated. */
const MAX_INSTALLATIONS = 3;

/** Tracks all log entries, commits and client acknowledgements of a run. */
export class Invariants {
  /** The leader of each term. */
  readonly #leaders = new Map<number, string>();
  /**
   * Maps `index/term` to the entry's content and the previous entry's term. If all logs agree on these, log
   * matching follows by induction.
   */
  readonly #entries = new Map<string, string>();
  readonly #committed = new Map<number, Committed>();
  readonly #applied = new Map<number, string>();
  readonly #acknowledged = new Map<number, string>();
  readonly #seen = new Map<ObservedServer, Seen>();
  /** Each server's latest snapshot installation, and how many in a row had its index. */
  readonly #installs = new Map<
    ObservedServer,
    { readonly installing: object; readonly of: string; readonly times: number }
  >();
  #highestCommitted = 0;
  #highestAcknowledged = 0;

  get committedCount(): number {
    return this.#committed.size;
  }

  get highestAcknowledged(): number {
    return this.#highestAcknowledged;
  }

  get termCount(): number {
    return this.#leaders.size;
  }

  /** Records that a command was acknowledged at `index`. */
  acknowledged(index: number, command: string): void {
    const before = this.#acknowledged.get(index);
    if (before !== undefined) throw new Violation(`index ${index} was acknowledged to two clients`);
    this.#acknowledged.set(index, command);
    this.#highestAcknowledged = Math.max(this.#highestAcknowledged, index);
    if (this.#applied.get(index) !== command)
      throw new Violation(
        `acknowledged "${command}" at ${index}, but applied was "${this.#applied.get(index)}"`,
      );
  }

  /**
   * State-machine safety: no two servers apply different commands at one index.
   *
   * @param previous the state machine's previously applied index
   */
  applied(server: ObservedServer, { index, command }: Applied, previous: number): void {
    const before = this.#applied.get(index);
    if (before !== undefined && before !== command)
      throw new Violation(
        `state-machine safety: ${server.peer.id} applied "${command}" at ${index}, not "${before}"`,
      );
    this.#applied.set(index, command);
    if (previous >= index) throw new Violation(`${server.peer.id} applied ${index} after ${previous}`);
  }

  /** A confirmed read must reflect every write acknowledged before it started. */
  readConfirmed(server: ObservedServer, index: number, acknowledgedBefore: number): void {
    if (index < acknowledgedBefore)
      throw new Violation(
        `linearizable read: ${server.peer.id} responded at ${index}, although ${acknowledgedBefore} was acknowledged before`,
      );
  }

  /** Checks every server that changed since the last call. */
  check(servers: readonly ObservedServer[]): void {
    let holders = 0;
    for (const server of servers) {
      const core = server.node === undefined ? undefined : coreOf(server.node);
      if (core === undefined) continue;
      this.#checkServer(server, core);
      this.#checkInstallation(server, core);
      if ((server.node?.leaseLeftMs() ?? 0) > 0) {
        holders++;
        if (core.state.commitIndex < this.#highestAcknowledged)
          throw new Violation(
            `lease: ${server.peer.id} holds one at ${core.state.commitIndex}, although ${this.#highestAcknowledged} was acknowledged`,
          );
      }
    }
    if (holders > 1) throw new Violation('lease: two servers hold one');
  }

  /** Durability: an up-to-date server's state machine contains every acknowledged command. */
  checkDurability(server: ObservedServer, applied: readonly Applied[]): void {
    const journal = new Map(applied.map(({ index, command }) => [index as number, command]));
    for (const [index, command] of this.#acknowledged)
      if (journal.get(index) !== command)
        throw new Violation(`durability: ${server.peer.id} has lost "${command}", acknowledged at ${index}`);
  }

  #checkServer(server: ObservedServer, core: RaftCore): void {
    const { log, commitIndex, role, term } = core.state;
    const before = this.#seen.get(server);
    const isLeader = role === 'leader';
    const isSameLife = before?.incarnation === server.incarnation;
    const isUnchanged =
      isSameLife &&
      before.lastIndex === log.lastIndex &&
      before.lastTerm === log.lastTerm &&
      before.commitIndex === commitIndex &&
      before.isLeader === isLeader;
    if (isUnchanged) return;
    if (isSameLife && commitIndex < before.commitIndex)
      throw new Violation(
        `${server.peer.id} took its commit index back from ${before.commitIndex} to ${commitIndex}`,
      );
    this.#checkEntries(server, core);
    this.#checkCommits(server, core, isSameLife ? before.commitIndex : log.baseIndex);
    if (isLeader && !(isSameLife && before.isLeader)) this.#checkLeader(server, core);
    if (isLeader && this.#leaders.get(term) !== server.peer.id) this.#checkLeader(server, core);
    this.#seen.set(server, {
      incarnation: server.incarnation,
      baseIndex: log.baseIndex,
      lastIndex: log.lastIndex,
      lastTerm: log.lastTerm,
      commitIndex,
      isLeader,
    });
  }

  /** A snapshot that leaves the server where it was is sent forever, unless a newer one happens to help. */
  #checkInstallation(server: ObservedServer, { state: { installing } }: RaftCore): void {
    const before = this.#installs.get(server);
    if (installing === undefined || installing === before?.installing) return;
    const of = `snapshot ${installing.meta.index} in run ${server.incarnation}`;
    const times = before?.of === of ? before.times + 1 : 1;
    this.#installs.set(server, { installing, of, times });
    if (times > MAX_INSTALLATIONS)
      throw new Violation(`liveness: ${server.peer.id} installs ${of} again and again`);
  }

  /** Log matching. Walks backwards until it reaches an entry that was already checked. */
  #checkEntries(server: ObservedServer, core: RaftCore): void {
    const { log } = core.state;
    for (let index: number = log.lastIndex; index > log.baseIndex; index--) {
      const entry = log.entryAt(index);
      if (entry === undefined) break;
      const key = `${index}/${entry.term}`;
      const value = `${log.termAt(index - 1)} ${contentOf(entry)}`;
      const known = this.#entries.get(key);
      if (known === undefined) {
        this.#entries.set(key, value);
        continue;
      }
      if (known !== value)
        throw new Violation(
          `log matching: ${server.peer.id} has "${value}" at ${key}, another had "${known}"`,
        );
      break;
    }
  }

  #checkCommits(server: ObservedServer, core: RaftCore, from: number): void {
    const { log, commitIndex, term: committedInTerm } = core.state;
    for (let index = Math.max(from, log.baseIndex) + 1; index <= commitIndex; index++) {
      const entry = log.entryAt(index);
      if (entry === undefined)
        throw new Violation(`${server.peer.id} committed ${index}, which it does not hold`);
      const content = contentOf(entry);
      const known = this.#committed.get(index);
      if (known === undefined) this.#committed.set(index, { term: entry.term, content, committedInTerm });
      else if (known.term !== entry.term || known.content !== content)
        throw new Violation(
          `state-machine safety: ${server.peer.id} committed "${content}" of term ${entry.term} at ${index}, ` +
            `another "${known.content}" of term ${known.term}`,
        );
    }
    this.#highestCommitted = Math.max(this.#highestCommitted, commitIndex);
  }

  /** Election safety and leader completeness. */
  #checkLeader(server: ObservedServer, core: RaftCore): void {
    const { term, log } = core.state;
    const known = this.#leaders.get(term);
    if (known !== undefined && known !== server.peer.id)
      throw new Violation(`election safety: ${known} and ${server.peer.id} both lead in term ${term}`);
    this.#leaders.set(term, server.peer.id);
    for (let index = log.baseIndex + 1; index <= this.#highestCommitted; index++) {
      const committed = this.#committed.get(index);
      // A stale leader need not have entries that were committed in later terms.
      if (committed === undefined || committed.committedInTerm >= term) continue;
      if (log.termAt(index) !== committed.term)
        throw new Violation(
          `leader completeness: ${server.peer.id} leads in term ${term} without entry ${index} of term ${committed.term}`,
        );
    }
  }
}

function contentOf(entry: LogEntry): string {
  return `${entry.kind} ${Buffer.from(entry.data).toString('latin1')}`;
}
