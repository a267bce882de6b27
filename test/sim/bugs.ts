/**
 * Planted bugs that prove that the simulators detect faults. Each is a source edit applied at module load in
 * the simulator's process, so the product contains no hooks for it.
 */

import { readFileSync } from 'node:fs';
import { type ModuleSource, registerHooks } from 'node:module';

export interface Edit {
  /** The path relative to the project root. */
  readonly file: string;
  /** Must occur exactly once in the file. */
  readonly find: string;
  readonly replace: string;
}

export interface Bug {
  readonly name: string;
  readonly what: string;
  /** The whole-cluster simulator, or the much faster Raft-only simulator. */
  readonly simulator: 'world' | 'raft';
  /** Matches the expected violation. */
  readonly caughtBy: RegExp;
  /** The maximum number of seeds needed to detect the bug. */
  readonly within: number;
  /** The first seed, chosen to expose the bug at once. Default: 1. */
  readonly from?: number;
  readonly edits: readonly Edit[];
}

const RAFT_SAFETY = /election safety|leader completeness|state-machine safety|log matching|durability/;

/**
 * Makes most faults drop the leader's incoming traffic. The leader then fails writes that the followers go on
 * to commit.
 */
const DROP_LEADER_INBOUND: Edit = {
  file: 'test/sim/world/faults.ts',
  find: 'const favourite = random.next() < 0.4 ? pick(random, KINDS) : undefined;',
  replace: `const favourite: MakeFault = () => ({ kind: 'isolate', target: 'leader', direction: 'in', forMs: 1500 });`,
};

/** A very short write timeout loses many responses, which exposes retry bugs quickly. */
const SHORT_WRITE_TIMEOUT: Edit = {
  file: 'test/sim/world/gateways.ts',
  find: 'parseSettings({ GATEWAY_NODES: nodes, ...variables })',
  replace: "parseSettings({ GATEWAY_NODES: nodes, ...variables, GATEWAY_WRITE_TIMEOUT: '100ms' })",
};

/** Slow responses keep a gateway's reads in flight while other clients complete writes. */
const SLOW_GATEWAY_RESPONSES: Edit = {
  file: 'test/sim/world/world.ts',
  find: 'this.#faultInjector = new FaultInjector({',
  replace: `for (const { host } of this.#gateways) for (const { ip } of seeds) this.#links.clog(ip, host.ip, 40);
    this.#faultInjector = new FaultInjector({`,
};

export const BUGS: readonly Bug[] = [
  {
    name: 'vote-not-persisted',
    simulator: 'raft',
    what: 'a vote is granted without being persisted and is lost on restart',
    caughtBy: RAFT_SAFETY,
    from: 21,
    within: 100,
    edits: [
      {
        file: 'node/raft/core/outbox.ts',
        find: 'hardState: this.#isHardStateUnsaved ? hardState',
        replace: 'hardState: this.#isHardStateUnsaved && hardState.vote === undefined ? hardState',
      },
    ],
  },
  {
    name: 'commit-of-old-term',
    simulator: 'raft',
    what: 'a leader counts replicas of an entry of an earlier term as a commit',
    caughtBy: RAFT_SAFETY,
    from: 468,
    within: 1000,
    edits: [
      {
        file: 'node/raft/core/leader.ts',
        find: ' || log.termAt(reached) !== state.term) return;',
        replace: ') return;',
      },
    ],
  },
  {
    name: 'acknowledge-before-sync',
    simulator: 'raft',
    what: 'a follower confirms entries that are not on its disk yet',
    caughtBy: RAFT_SAFETY,
    // With earlier seeds, the bug only makes the leader wait forever for the follower's lost entries.
    from: 121,
    within: 50,
    edits: [
      {
        file: 'node/raft/core/follower.ts',
        find: 'state.outbox.sendOnceDurable({ to, message }, index);',
        replace: 'send(state, to, message);',
      },
    ],
  },
  {
    name: 'lease-despite-late-transfer',
    simulator: 'raft',
    what: 'the lease returns after an aborted transfer, although its TimeoutNow may still arrive',
    caughtBy: /lease: two servers/,
    within: 50,
    edits: [
      {
        file: 'node/raft/core/transfer.ts',
        find: ' || leadership.transferFences.size > 0;',
        replace: ';',
      },
    ],
  },
  {
    name: 'lease-waits-for-removed-server',
    simulator: 'raft',
    what: 'the lease stays suspended after the target of an aborted transfer is removed',
    caughtBy: /no lease after a removal/,
    from: 2,
    within: 50,
    edits: [{ file: 'node/raft/core/transfer.ts', find: 'if (isRemoved || ', replace: 'if (' }],
  },
  {
    name: 'lease-without-clock-bound',
    simulator: 'world',
    what: 'the leader lease outlasts the period in which followers withhold their votes',
    caughtBy: /lease|linearizability/,
    from: 5,
    within: 30,
    edits: [
      {
        file: 'node/raft/core/core.ts',
        find: 'quorumContactMs(state, leadership) + leaseMs - nowMs',
        replace: 'quorumContactMs(state, leadership) + 20 * leaseMs - nowMs',
      },
    ],
  },
  {
    name: 'lost-truncate',
    simulator: 'raft',
    what: 'entries that another leader has overwritten come back after a restart',
    caughtBy: /./,
    from: 4,
    within: 30,
    edits: [
      {
        file: 'node/raft/wal/replay.ts',
        find: 'Math.max(0, Math.min(this.#entries.length, first.index - start))',
        replace: 'this.#entries.length; if (first.index - start < this.#entries.length) return',
      },
    ],
  },
  {
    name: 'snapshot-without-membership',
    simulator: 'raft',
    what: 'a snapshot omits the Raft configuration',
    caughtBy:
      /liveness|election safety|leader completeness|state-machine safety|log matching|has failed|cannot start/,
    from: 3,
    within: 30,
    edits: [
      {
        file: 'node/raft/driver/snapshot-taker.ts',
        find: 'peers: configuration.peers,',
        replace: 'peers: [],',
      },
    ],
  },
  {
    name: 'read-before-first-commit',
    simulator: 'raft',
    what: 'a new leader serves reads before it has committed an entry of its own term',
    caughtBy: /linearizable read/,
    from: 43,
    within: 200,
    edits: [
      {
        file: 'node/raft/core/read-index.ts',
        find: 'leadership.waitingReads.length === 0 || !hasCommittedInTerm(state)',
        replace: 'leadership.waitingReads.length === 0',
      },
      {
        file: 'node/raft/core/read-index.ts',
        find: 'Math.max(leadership.announcedIndex, leadership.firstIndex)',
        replace: 'leadership.announcedIndex',
      },
    ],
  },
  {
    name: 'double-apply-after-restart',
    simulator: 'raft',
    what: 'after a restart the log is applied again to the state of the snapshot, from its beginning',
    caughtBy: /applied \d+ after|state:|linearizability|has failed/,
    within: 5,
    edits: [
      {
        file: 'node/raft/driver/open.ts',
        find: 'await stateMachine.restore(snapshots.read(snapshot));',
        replace:
          'await stateMachine.restore(snapshots.read(snapshot)); for (const entry of stored.entries) if (entry.kind === "command" && entry.index <= snapshot.meta.index) options_applyAgain(stateMachine, entry);',
      },
      {
        file: 'node/raft/driver/open.ts',
        find: 'async function restoreNewest(',
        replace:
          'function options_applyAgain(machine: StateMachine, entry: StoredLog["entries"][number]): void { machine.apply(entry.data, entry.index, entry.term); }\nasync function restoreNewest(',
      },
    ],
  },
  {
    name: 'transfer-never-ends',
    simulator: 'raft',
    what: 'a leadership transfer that fails is never aborted, so the leader refuses writes forever',
    caughtBy: /liveness/,
    within: 20,
    edits: [
      {
        file: 'node/raft/core/transfer.ts',
        find: 'startedAtMs: state.nowMs,\n    deadlineMs: state.nowMs + state.options.timing.electionMs + extraMs',
        replace: 'startedAtMs: Number.POSITIVE_INFINITY,\n    deadlineMs: Number.POSITIVE_INFINITY',
      },
    ],
  },
  {
    name: 'snapshot-keeps-conflicting-log',
    simulator: 'raft',
    what: 'a follower keeps a log that conflicts with an installed snapshot, and is sent the snapshot again',
    caughtBy: /again and again/,
    within: 20,
    edits: [
      {
        file: 'node/raft/core/follower.ts',
        find: '  state.log.reset(meta.index, meta.term);',
        replace: `  if (state.log.lastIndex >= meta.index) return accept(state, installing.from, meta.index, NO_STAMP);
  state.log.reset(meta.index, meta.term);`,
      },
    ],
  },
  {
    name: 'commit-announced-before-apply',
    simulator: 'world',
    what: 'a follower shows an entry that the leader has not applied yet',
    caughtBy: /read order|linearizability/,
    from: 35,
    within: 30,
    edits: [
      {
        file: 'node/raft/core/leader.ts',
        find: 'state.commitIndex = asIndex(reached);',
        replace: 'state.commitIndex = leadership.announcedIndex = asIndex(reached);',
      },
    ],
  },
  {
    name: 'idempotent-write-denied',
    simulator: 'world',
    what: 'a gateway reports that nothing was changed after losing the response to an idempotent write',
    caughtBy: /false denial/,
    from: 8,
    within: 60,
    edits: [
      {
        file: 'gateway/upstream/retry.ts',
        find: "kind.idempotency !== 'read-only' && mayHaveApplied(",
        replace: "kind.replay !== 'always' && mayHaveApplied(",
      },
    ],
  },
  {
    name: 'slow-leader-resigns',
    simulator: 'world',
    what: 'a leader with a slow disk resigns although its followers are as slow',
    caughtBy: /slow disks/,
    from: 10,
    within: 1,
    edits: [
      {
        file: 'node/raft/core/storage-health.ts',
        find: "if (condition === 'stuck' || state.isDiverged) return",
        replace: "if (condition !== 'ok' || state.isDiverged) return",
      },
    ],
  },
  {
    name: 'watchers-not-woken',
    simulator: 'world',
    what: 'blocking queries are not woken by a change',
    caughtBy: /watch/,
    within: 5,
    edits: [
      {
        file: 'node/server/reads/read-cache.ts',
        find: 'if (this.#dirty.size === 0) queueMicrotask(() => this.#wakeDirty());',
        replace: '',
      },
    ],
  },
  {
    name: 'answers-not-refreshed',
    simulator: 'world',
    what: 'a cached result is not invalidated by a change',
    caughtBy: /linearizability|watch|liveness/,
    within: 5,
    edits: [
      {
        file: 'node/server/reads/read-cache.ts',
        find: 'if (entry.waiters.size === 0) {\n      this.#evict(entry);\n      return;\n    }',
        replace: 'if (entry.waiters.size === 0) return;',
      },
    ],
  },
  {
    name: 'retry-of-sent-write',
    simulator: 'world',
    what: 'an agent retries a write whose outcome is unknown',
    caughtBy: /linearizability/,
    from: 2,
    within: 30,
    edits: [
      DROP_LEADER_INBOUND,
      {
        file: 'node/rpc/rpc-errors.ts',
        find: "return kind !== 'write' || error.applied === 'no';",
        replace: 'return true;',
      },
      // Disable request IDs, which would mask the bug.
      {
        file: 'gateway/http/request-kind.ts',
        find: "  key: 'once',",
        replace: "  key: 'if-not-applied',",
      },
    ],
  },
  {
    name: 'gateway-retry-of-sent-write',
    simulator: 'world',
    what: 'a gateway retries a write on another agent although the first may have applied it',
    caughtBy: /linearizability/,
    within: 20,
    edits: [
      SHORT_WRITE_TIMEOUT,
      {
        file: 'gateway/upstream/retry-rules.ts',
        find: "case 'timeout':\n      return isIdempotent ? 'elsewhere' : 'answer';",
        replace: "case 'timeout':\n      return 'elsewhere';",
      },
      // Disable request IDs, which would mask the bug.
      {
        file: 'gateway/http/request-kind.ts',
        find: "  key: 'once',",
        replace: "  key: 'if-not-applied',",
      },
    ],
  },
  {
    name: 'repeated-write-not-recognised',
    simulator: 'world',
    what: 'a retried write is applied twice despite its request ID',
    caughtBy: /linearizability/,
    from: 2,
    within: 20,
    edits: [
      SHORT_WRITE_TIMEOUT,
      {
        file: 'node/server/writes/idempotency.ts',
        find: "if (lookup.kind !== 'new') return { notAgain: lookup }",
        replace:
          "if (lookup.kind === 'known') return yield* apply();\n  if (lookup.kind !== 'new') return { notAgain: lookup }",
      },
      {
        file: 'node/server/writes/idempotency.ts',
        find: "if (lookup.kind === 'new') return undefined;",
        replace: "if (lookup.kind === 'new' || lookup.kind === 'known') return undefined;",
      },
    ],
  },
  {
    name: 'unknown-told-as-undone',
    simulator: 'world',
    what: 'an unknown outcome is reported as not applied',
    caughtBy: /linearizability|false denial/,
    from: 6,
    within: 50,
    edits: [
      DROP_LEADER_INBOUND,
      {
        file: 'node/raft/driver/errors.ts',
        find: "'leadership lost while committing log'",
        replace: "'No cluster leader'",
      },
    ],
  },
  {
    name: 'shared-read-too-old',
    simulator: 'world',
    what: 'a gateway coalesces a read with one that started earlier',
    caughtBy: /linearizability|read order|watch/,
    from: 227,
    within: 100,
    edits: [
      SLOW_GATEWAY_RESPONSES,
      {
        file: 'gateway/cache/coalesce.ts',
        find: 'pending.then(end, end);',
        replace: 'pending.then(end, end); (flight as { first?: Promise<Answer> }).first = pending;',
      },
      {
        file: 'gateway/cache/coalesce.ts',
        find: 'return join(known, request, clock);',
        replace: 'return (known as { first?: Promise<Answer> }).first ?? join(known, request, clock);',
      },
    ],
  },
  {
    name: 'default-read-at-follower',
    simulator: 'world',
    what: 'a follower serves a default read from its local state',
    caughtBy: /linearizability|watch/,
    from: 4,
    within: 30,
    edits: [
      {
        file: 'node/server/reads/read-path.ts',
        find: "const isStale = call.consistency === 'stale' && ",
        replace: 'const isStale = ',
      },
    ],
  },
  {
    name: 'session-ends-too-soon',
    simulator: 'world',
    what: 'a session expires before its TTL',
    caughtBy: /lock held twice/,
    from: 2,
    within: 20,
    edits: [
      {
        file: 'node/server/leader/session-timers.ts',
        find: 'return TTL_MULTIPLIER * Math.max(ms, ttlMinMs);',
        replace: 'return 0.4 * Math.max(ms, ttlMinMs);',
      },
    ],
  },
  {
    name: 'lock-taken-over',
    simulator: 'world',
    what: 'a lock is given to a session although another holds it',
    caughtBy: /lock held twice/,
    within: 5,
    edits: [
      {
        file: 'node/state/kv/kv.ts',
        find: "if (existing.session !== holder.ID && existing.session !== '') return false;",
        replace: '',
      },
    ],
  },
  {
    name: 'cas-not-compared',
    simulator: 'world',
    what: 'a check-and-set does not check',
    caughtBy: /linearizability/,
    within: 5,
    edits: [
      {
        file: 'node/state/kv/kv.ts',
        find: 'if ((existing?.modifyIndex ?? 0) !== modifyIndex) return false;',
        replace: '',
      },
    ],
  },
  {
    name: 'no-tombstones',
    simulator: 'world',
    what: 'a deletion leaves no tombstone, so the index of a prefix goes backwards',
    caughtBy: /watch/,
    within: 10,
    edits: [
      {
        file: 'node/state/kv/kv.ts',
        find: '    addTombstone(change, bytes);\n  }\n}',
        replace: '  }\n}',
      },
    ],
  },
  {
    name: 'snapshot-without-lock-counts',
    simulator: 'world',
    what: 'a snapshot omits LockIndex',
    caughtBy: /state:/,
    within: 10,
    edits: [
      {
        file: 'node/state/kv/kv-rows.ts',
        find: "    lockIndex,\n    session: session === ''",
        replace: "    lockIndex: 0,\n    session: session === ''",
      },
    ],
  },
];

/** @throws Error when there is no such bug */
export function bugNamed(name: string): Bug {
  const bug = BUGS.find((each) => each.name === name);
  if (bug === undefined)
    throw new Error(`no bug ${name}; there are ${BUGS.map((each) => each.name).join(', ')}`);
  return bug;
}

const ROOT = new URL('../../', import.meta.url);

/**
 * Plants a bug in all modules loaded after this call.
 *
 * @throws Error if an edit no longer matches the source
 */
export function plant(bug: Pick<Bug, 'edits' | 'name'>): void {
  requireMatches(bug);
  const urls = new Set(bug.edits.map(urlOf));
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context);
      return urls.has(url) ? { ...loaded, source: applyEdits(bug.edits, url, loaded.source) } : loaded;
    },
  });
}

/** @throws Error if an edit no longer matches the source */
export function requireMatches({ edits, name }: Pick<Bug, 'edits' | 'name'>): void {
  for (const { file, find } of edits) {
    const count = readFileSync(new URL(file, ROOT), 'utf8').split(find).length - 1;
    if (count !== 1)
      throw new Error(`planted bug ${name}: ${file} has ${count} places like ${JSON.stringify(find)}`);
  }
}

/** Applies the edits that belong to the module at `url`. */
export function applyEdits(edits: readonly Edit[], url: string, source: ModuleSource | undefined): string {
  let text = typeof source === 'string' ? source : new TextDecoder().decode(source);
  for (const edit of edits) if (urlOf(edit) === url) text = text.replace(edit.find, () => edit.replace);
  return text;
}

export function urlOf({ file }: Edit): string {
  return new URL(file, ROOT).href;
}
