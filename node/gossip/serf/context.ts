/** Shared state, inputs and effects of the Serf layer. */

import type { DeadlineQueue } from '../../../shared/collections/deadline-queue.ts';
import type { Random } from '../../../shared/env.ts';
import type { LogLevel } from '../../../shared/log.ts';
import type { Keyring } from '../keyring.ts';
import type { NodeSnapshot } from '../swim/context.ts';
import type { GossipEvent, GossipMember, GossipTimers } from '../types.ts';
import type { BroadcastKind, SerfBroadcasts } from './broadcasts.ts';
import { type MemberTable, publicMember, type SerfMember } from './member-table.ts';
import type { CoordinateClient } from './vivaldi.ts';

export interface SerfConfig {
  readonly nodeName: string;
  readonly address: Uint8Array;
  readonly port: number;
  readonly timers: GossipTimers;
  readonly keyring: Keyring;
  /** Lamport clocks restored from the snapshot, or 0. */
  readonly clocks: { readonly member: bigint; readonly event: bigint; readonly query: bigint };
  readonly remembered?: readonly RememberedMember[] | undefined;
}

/** A member from before the restart. It counts as failed until a member of its datacenter is alive. */
export interface RememberedMember extends Pick<GossipMember, 'address' | 'name' | 'port' | 'tags'> {
  readonly failedForMs: number;
}

export type SerfInput =
  | { readonly kind: 'start' }
  | { readonly kind: 'tick' }
  | { readonly kind: 'joined' | 'updated' | 'gone'; readonly node: NodeSnapshot }
  | { readonly kind: 'conflict'; readonly known: NodeSnapshot; readonly host: string; readonly port: number }
  | {
      readonly kind: 'round-trip';
      readonly node: NodeSnapshot;
      readonly elapsedMs: number;
      readonly payload: Uint8Array;
    }
  /** A received user message, without the memberlist type byte. */
  | { readonly kind: 'user-message'; readonly bytes: Uint8Array }
  /** The user state of a push/pull. */
  | {
      readonly kind: 'merge';
      readonly bytes: Uint8Array;
      readonly isJoin: boolean;
      readonly ignoreOldEvents: boolean;
    }
  /** Broadcast a join intent after a successful join. */
  | { readonly kind: 'announce-join' }
  | { readonly kind: 'leave' }
  /** The outcome of `save-keyring`. */
  | { readonly kind: 'keyring-saved'; readonly error: string | undefined }
  /** The leave has propagated. */
  | { readonly kind: 'left' }
  | { readonly kind: 'force-leave'; readonly name: string; readonly prune: boolean; readonly token: number }
  | {
      readonly kind: 'fire-event';
      readonly name: string;
      readonly payload: Uint8Array;
      readonly coalesce: boolean;
    }
  | {
      readonly kind: 'query';
      readonly name: string;
      readonly payload: Uint8Array;
      readonly relayFactor: number;
      readonly token: number;
    };

export type SerfEffect =
  | { readonly kind: 'event'; readonly event: GossipEvent }
  | { readonly kind: 'log'; readonly level: LogLevel; readonly message: string }
  /** Send a user message directly. */
  | {
      readonly kind: 'send-user';
      readonly host: string;
      readonly port: number;
      readonly payload: Uint8Array;
    }
  /** Try a join push/pull with a failed member. */
  | { readonly kind: 'reconnect'; readonly name: string; readonly host: string; readonly port: number }
  | { readonly kind: 'leave-sent' }
  | { readonly kind: 'force-leave-sent'; readonly token: number }
  | { readonly kind: 'query-seen'; readonly lTime: bigint }
  | {
      readonly kind: 'query-done';
      readonly token: number;
      /** Response payloads by member name. */
      readonly responses: ReadonlyMap<string, Uint8Array>;
    }
  /** The change, its response and the next change wait for `keyring-saved`. */
  | { readonly kind: 'save-keyring'; readonly keys: readonly Uint8Array[] };

export type SerfDeadline =
  | { readonly kind: 'reap' | 'reconnect' }
  | { readonly kind: 'prune'; readonly name: string; readonly statusLTime: bigint }
  | { readonly kind: 'query-end'; readonly lTime: bigint };

export interface SerfContext {
  readonly config: SerfConfig;
  readonly random: Random;
  readonly members: MemberTable;
  readonly coordinates: CoordinateClient;
  readonly broadcasts: SerfBroadcasts;
  readonly deadlines: DeadlineQueue<SerfDeadline>;
  /** The local node's lifecycle state. */
  state: 'alive' | 'leaving' | 'left';
  nowMs: number;
  readonly effects: SerfEffect[];
}

export function log(context: SerfContext, level: LogLevel, message: string): void {
  context.effects.push({ kind: 'log', level, message });
}

/**
 * Queues a message for gossip.
 *
 * @param onFinished called once, when the message reaches its retransmit limit or is evicted
 */
export function queueBroadcast(
  context: SerfContext,
  kind: BroadcastKind,
  bytes: Uint8Array,
  onFinished?: () => void,
): void {
  // Copy the message, because a view would retain the whole packet.
  const isFull = context.broadcasts.enqueue(kind, new Uint8Array(bytes), context.members.size, onFinished);
  if (isFull) log(context, 'WARN', `${kind} queue is full, dropping the oldest broadcasts`);
}

/** Logs a member event and emits it. */
export function report(
  context: SerfContext,
  kind: Exclude<GossipEvent['kind'], 'user'>,
  text: string,
  member: SerfMember,
): void {
  log(context, 'INFO', text);
  context.effects.push({ kind: 'event', event: { kind, members: [publicMember(member)] } });
}

/** Removes a member permanently. */
export function erase(context: SerfContext, member: SerfMember, text: string): void {
  context.members.erase(member.name);
  context.coordinates.forget(member.name);
  report(context, 'member-reap', text, member);
}
