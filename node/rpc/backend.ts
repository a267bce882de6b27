/** How HTTP, DNS and the agent reach the servers, whether they are in this process or across the network. */

import type { MaybePromise } from '../../shared/async/maybe-promise.ts';
import type { Signal } from '../../shared/async/signal.ts';
import type { JsonBody } from './chunked-body.ts';
import type { ReadEndpoint, WriteEndpoint } from './endpoint.ts';

export type Consistency = 'default' | 'stale' | 'consistent';

export interface CallOptions {
  /** '' means the agent's own. */
  readonly datacenter: string;
  /** ACL token secret; '' means anonymous. */
  readonly token: string;
  readonly signal?: Signal | undefined;
  /** The idempotency key of a write that may be retried; see `shared/http/request-id.ts`. */
  readonly requestId?: string | undefined;
  /**
   * For the history: the address that asked for a write. `A via B` means that the agent saw B, which claimed to act for A.
   * It grants nothing.
   */
  readonly callerAddress?: string | undefined;
  /**
   * The caller repeats a write that is interrupted, so the agent may abandon it as soon as another server reaches the
   * leader. The leader refuses an abandoned write that arrives after a later one.
   */
  readonly isInterruptible?: boolean;
}

/**
 * The caller of a read. The signal aborts when the caller disconnects. It is created on first use, because most reads end
 * before anything could cancel them.
 */
export interface Requester {
  readonly signal: Signal;
  /** Whether it repeats the read after `REPLY_DROPPED`. */
  readonly mayWait?: boolean | undefined;
}

export interface ReadOptions extends CallOptions {
  /** Stands in for `signal` once the read is queued or forwarded. Work that others share must not inherit it. */
  readonly requester?: Requester | undefined;
  readonly consistency: Consistency;
  /**
   * A stale read goes to the leader if the server's last contact is older than this. Undefined means no
   * limit.
   */
  readonly maxStaleMs?: number | undefined;
  /** Blocks until the result's index exceeds this value. 0 or undefined returns immediately. */
  readonly minIndex?: number | undefined;
  /** The maximum wait of a blocking query, ≥ 0, after defaults and limits and before jitter. */
  readonly waitMs?: number | undefined;
}

export interface ReadMeta {
  /** ≥ 1. */
  readonly index: number;
  readonly knownLeader: boolean;
  /** Milliseconds since the responding server's last leader contact, 0 on the leader. */
  readonly lastContactMs: number;
  /** Whether ACL filtering removed any items. */
  readonly isFiltered?: boolean | undefined;
}

export interface ReadReply<Result> {
  readonly meta: ReadMeta;
  /** Shared with other callers: never mutate. The same reference comes back while nothing changed. */
  readonly value: Result;
}

export interface JsonReply {
  readonly meta: ReadMeta;
  /** The value as UTF-8 JSON, formatted and escaped as Consul does. Must not be mutated. */
  readonly body: JsonBody;
  /** The value is null, `[]` or `{}`. */
  readonly isEmpty: boolean;
}

/** Failures are `ConsulError`s. For a write, their `applied` field indicates whether a retry is safe. */
export interface Backend {
  read<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions,
  ): Promise<ReadReply<Result>>;

  /** Like `read`, but returns rendered JSON that is shared by identical requests. */
  readJson<Args, Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    options: ReadOptions & { readonly pretty: boolean },
  ): Promise<JsonReply>;

  /**
   * A stale read of the local datacenter, from memory. Servers serve it after their first leader contact, and
   * clients from their cache of frequent reads. It is synchronous unless a client must revalidate the token.
   * If it returns undefined, use `read`.
   *
   * @param read replaces `read` for a client's cache. All callers of a read must pass an equivalent one
   */
  readLocal<Args, Result, Summary = Result>(
    endpoint: ReadEndpoint<Args, Result>,
    args: Args,
    token: string,
    read?: (options: ReadOptions) => Promise<ReadReply<Summary>>,
  ): MaybePromise<ReadReply<Result | Summary> | undefined>;

  /** The milliseconds since this server's last leader contact, while it knows no leader. Servers only. */
  leaderlessMs?(): number | undefined;

  write<Args, Result>(
    endpoint: WriteEndpoint<Args, Result>,
    args: Args,
    options: CallOptions,
  ): Promise<Result>;
}

/** The signal that cancels a read. Call it only when the read has to wait. */
export function signalOf(read: Pick<ReadOptions, 'requester' | 'signal'>): Signal | undefined {
  return read.signal ?? read.requester?.signal;
}
