/** Join and leave intents, ordered by Lamport time. */

import { LruCache } from '../../../shared/collections/lru-cache.ts';
import { encodeSerfMessage, type JoinIntent, type LeaveIntent } from '../codec/serf-messages.ts';
import { erase, log, queueBroadcast, report, type SerfContext } from './context.ts';
import { isPlausible, LamportClock } from './lamport-clock.ts';
import type { SerfMember } from './member-table.ts';

const BROADCAST_TIMEOUT_MS = 5000;
const PRUNE_RETRY_MS = 1000;

export class Intents {
  readonly clock = new LamportClock();
  readonly recent = new RecentIntents();
  readonly #context: SerfContext;

  constructor(context: SerfContext) {
    this.#context = context;
    this.clock.witness(context.config.clocks.member);
  }

  /** @returns whether the intent is new and should be rebroadcast */
  receiveJoin({ lTime, node }: Omit<JoinIntent, 'type'>): boolean {
    const { members, nowMs } = this.#context;
    if (!isPlausible(lTime)) return false;
    this.clock.witness(lTime);
    const member = members.get(node);
    if (member === undefined) return this.recent.remember(node, 'join', lTime, nowMs);
    if (lTime <= member.statusLTime) return false;
    member.statusLTime = lTime;
    // This join supersedes an older leave intent.
    if (member.status === 'leaving') {
      member.status = 'alive';
      members.changed();
    }
    return true;
  }

  /** @returns whether the intent is new and should be rebroadcast */
  receiveLeave({ lTime, node, prune }: Omit<LeaveIntent, 'type'>): boolean {
    const { config, members, nowMs, state } = this.#context;
    if (!isPlausible(lTime)) return false;
    this.clock.witness(lTime);
    const member = members.get(node);
    if (member === undefined) return this.recent.remember(node, 'leave', lTime, nowMs);
    const isSelf = node === config.nodeName && state === 'alive';
    // Refute on a tie too: peers that received the leave before the join keep it until a newer join arrives.
    if (isSelf ? lTime < member.statusLTime : lTime <= member.statusLTime) return false;
    if (isSelf) {
      log(this.#context, 'DEBUG', 'Refuting an older leave intent');
      this.announceJoin();
      return false;
    }
    member.statusLTime = lTime;
    if (member.status === 'alive') member.status = 'leaving';
    else if (member.status === 'failed') {
      member.status = 'left';
      report(
        this.#context,
        'member-leave',
        `EventMemberLeave (forced): ${member.name} ${member.host}`,
        member,
      );
    }
    members.changed();
    if (prune) this.#prune(member);
    return true;
  }

  /**
   * Applies a peer's claim, from a push/pull, that a member has left.
   *
   * The claim only settles a departure that SWIM has already seen. Its time rises with each exchange between peers that
   * missed a rejoin, so it can overtake the join. It is not broadcast, so a live member would stay `leaving` for good.
   */
  mergeLeft(node: string, statusLTime: bigint): void {
    const { config, members } = this.#context;
    const status = members.get(node)?.status;
    if (status === 'failed' || status === 'left' || node === config.nodeName)
      this.receiveLeave({ lTime: statusLTime + 1n, node, prune: false });
  }

  announceJoin(): void {
    const intent = { type: 'join', lTime: this.clock.time, node: this.#context.config.nodeName } as const;
    this.receiveJoin(intent);
    queueBroadcast(this.#context, 'intent', encodeSerfMessage(intent));
  }

  /** Applies a leave intent locally and broadcasts it. Without live peers, `onSent` is called immediately. */
  announceLeave(node: string, prune: boolean, onSent: () => void): void {
    const intent = { type: 'leave', lTime: this.clock.time, node, prune } as const;
    this.clock.increment();
    const { config, members } = this.#context;
    // The member itself counts, because it has to refute the intent if it is running.
    const hasLivePeers = members.withStatus('alive').some((member) => member.name !== config.nodeName);
    this.receiveLeave(intent);
    if (hasLivePeers) queueBroadcast(this.#context, 'intent', encodeSerfMessage(intent), onSent);
    else onSent();
  }

  /** Sends each leaving member its leave intent again. A running one that missed the broadcast then refutes it. */
  repeatLeaves(): void {
    const { config, effects, members } = this.#context;
    for (const { host, name, port, statusLTime } of members.withStatus('leaving')) {
      if (name === config.nodeName) continue;
      const payload = encodeSerfMessage({ type: 'leave', lTime: statusLTime, node: name, prune: false });
      effects.push({ kind: 'send-user', host, port, payload });
    }
  }

  /**
   * Erases a pruned member after its leave delay, unless it has rejoined with a newer status time. One that SWIM
   * still considers alive is kept, because SWIM would never announce it again.
   */
  onPruneDue(name: string, statusLTime: bigint): void {
    const { deadlines, members, nowMs } = this.#context;
    const member = members.get(name);
    if (member?.statusLTime !== statusLTime) return;
    if (member.status === 'leaving')
      deadlines.set(nowMs + PRUNE_RETRY_MS, { kind: 'prune', name, statusLTime });
    else this.#erasePruned(member);
  }

  #prune(member: SerfMember): void {
    if (member.status !== 'leaving') {
      this.#erasePruned(member);
      return;
    }
    // The member is still leaving, so allow time for that to propagate.
    const { config, deadlines, nowMs } = this.#context;
    const waitMs = BROADCAST_TIMEOUT_MS + config.timers.leavePropagateDelayMs;
    deadlines.set(nowMs + waitMs, { kind: 'prune', name: member.name, statusLTime: member.statusLTime });
  }

  #erasePruned(member: SerfMember): void {
    if (member.status === 'alive') return;
    erase(this.#context, member, `EventMemberReap (forced): ${member.name} ${member.host}`);
  }
}

const EXPIRY_MS = 5 * 60_000;
/** Bounds memory under a flood of forged names. */
const MAX_NAMES = 16_384;

interface Intent {
  readonly type: 'join' | 'leave';
  readonly lTime: bigint;
  readonly receivedAtMs: number;
}

/**
 * Buffers intents that arrive before their member is known.
 *
 * Invariant: holds only the latest intent per name, for at most `MAX_NAMES` names.
 */
class RecentIntents {
  readonly #byName = new LruCache<string, Intent>(MAX_NAMES);

  /** @returns whether the intent is newer than the one buffered for this name */
  remember(name: string, type: 'join' | 'leave', lTime: bigint, nowMs: number): boolean {
    const known = this.#byName.peek(name);
    if (known !== undefined && lTime <= known.lTime) return false;
    this.#byName.set(name, { type, lTime, receivedAtMs: nowMs });
    return true;
  }

  get(name: string): Intent | undefined {
    return this.#byName.peek(name);
  }

  expire(nowMs: number): void {
    for (const [name, intent] of [...this.#byName]) {
      if (nowMs - intent.receivedAtMs > EXPIRY_MS) this.#byName.delete(name);
    }
  }
}
