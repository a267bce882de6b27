/** The inputs and outputs of the Raft core. */

import type { LogIndex, MembershipChange, NodeId, RaftPeer, Term } from '../types.ts';
import type { SnapshotMeta } from './entry.ts';
import type { Envelope, Message } from './messages.ts';
import type { Notice, Write } from './outbox.ts';
import type { StorageCondition } from './state.ts';

export type Input =
  /** Advances time. Due at `nextDeadlineMs`. */
  | { readonly kind: 'tick' }
  | { readonly kind: 'message'; readonly from: NodeId; readonly message: Message }
  /** Commands to append, in order; all or none. */
  | { readonly kind: 'propose'; readonly commands: readonly Uint8Array[] }
  | { readonly kind: 'change-membership'; readonly change: MembershipChange }
  /**
   * A linearizable read, completed by a notice with this context. A follower requests the read index from the
   * leader.
   */
  | { readonly kind: 'read'; readonly context: number }
  | { readonly kind: 'transfer'; readonly to: NodeId | undefined }
  /** First configuration of a new cluster; only on a server without any state. */
  | { readonly kind: 'bootstrap'; readonly peers: readonly RaftPeer[] }
  /** The write with this sequence, and so all before it, is durable. */
  | { readonly kind: 'persisted'; readonly sequence: number }
  /** The state machine reflects the entries up to this index. */
  | { readonly kind: 'applied'; readonly index: LogIndex }
  /** A local snapshot is durable, so entries up to `compactTo` can be discarded. */
  | { readonly kind: 'snapshot-taken'; readonly meta: SnapshotMeta; readonly compactTo: LogIndex }
  | { readonly kind: 'snapshot-installed'; readonly meta: SnapshotMeta }
  /** The snapshot could not be installed; the leader will send another. */
  | { readonly kind: 'snapshot-failed' }
  /** A snapshot transfer ended. `ok` means that the peer accepted every chunk. */
  | { readonly kind: 'snapshot-sent'; readonly to: NodeId; readonly ok: boolean }
  | { readonly kind: 'storage'; readonly condition: StorageCondition }
  /** The applied state turned out to differ from the other servers', or has been repaired. */
  | { readonly kind: 'diverged'; readonly isDiverged: boolean }
  | { readonly kind: 'unreachable'; readonly id: NodeId }
  | { readonly kind: 'stream-closed'; readonly id: NodeId };

export type Outcome =
  | { readonly kind: 'done' }
  /** Appended from `firstIndex` on, in `term`. */
  | { readonly kind: 'appended'; readonly firstIndex: LogIndex; readonly term: Term }
  | { readonly kind: 'refused'; readonly reason: RefusalReason; readonly text: string };

export type RefusalReason =
  | 'not-leader'
  /** A leadership transfer is in progress. */
  | 'transferring'
  /** A change is not yet committed, or the leader has not yet committed in its term. Try again. */
  | 'not-yet'
  | 'overloaded'
  | 'invalid';

/** The effects of one turn. The driver processes the fields in this order. */
export interface Ready {
  readonly write: Write | undefined;
  readonly messages: readonly Envelope[];
  readonly installSnapshot: SnapshotMeta | undefined;
  readonly notices: readonly Notice[];
}
