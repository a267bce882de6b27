/** The endpoint handler interfaces, which separate state access from forwarding, blocking and rendering. */

import type { Env, Random } from '../../shared/env.ts';
import type { Caller } from '../acl/caller.ts';
import type { LazyList } from '../lib/lazy-list.ts';
import type { Steps } from '../lib/steps.ts';
import type { AclView } from '../rpc/access.ts';
import type { ReadEndpoint, WriteEndpoint } from '../rpc/endpoint.ts';
import type { QueryResult } from '../state/query-result.ts';
import type { Tables } from '../state/tables.ts';
import type { ClockGuard } from './clock-guard.ts';
import type { AnyLogCommand, Command } from './commands/commands.ts';
import type { HostRestriction } from './floating-hosts.ts';
import type { LockDelayTimers } from './lock-delay-timers.ts';

/** Facts about this server that a handler may need and the state does not hold. */
export interface HandlerContext extends HostRestriction {
  readonly env: Env;
  readonly clockGuard: ClockGuard;
  readonly lockDelays?: LockDelayTimers;
  readonly datacenter: string;
  readonly nodeName: string;
  /** Milliseconds, default 10 s. */
  readonly sessionTtlMinMs: number;
  readonly extendedMetaKeys?: boolean;
}

export interface ReadHandler<Args, Result> {
  readonly endpoint: ReadEndpoint<Args, Result>;
  /**
   * A pure function of the state and arguments. The result is cached until one of its topics changes.
   * Expensive queries run incrementally on a snapshot of the tables.
   *
   * @throws ConsulError or Refusal
   */
  query(tables: Tables, args: Args): HandlerResult<Result> | Steps<HandlerResult<Result>>;
  /** Replaces `query` if a recent result for these arguments had a `basis`. It must give the same result. */
  derive?(tables: Tables, args: Args, earlier: QueryResult<Result>): Steps<HandlerResult<Result>>;
  /** Replaces `query` if the view's result cannot be derived from the unfiltered one. Returns undefined if it can. */
  queryVisible?(tables: Tables, args: Args, view: AclView): Steps<HandlerResult<Result>> | undefined;
  /** Replaces `query` and the response filter for ACL-filtered callers, where hidden items are costly to build. */
  queryFiltered?(tables: Tables, args: Args, view: AclView): Steps<HandlerResult<Result>>;
  /** For ACL-filtered callers: the underlying query, and how to aggregate its filtered result. */
  parts?(args: Args): Aggregation<Result> | undefined;
  /** For a random part of a result, which is drawn for each read from the cached and filtered whole. It cannot block. */
  sample?(args: Args): Sampling<Result> | undefined;
}

/** A list result may be a `LazyList`, which builds its items during rendering. */
export type HandlerResult<Result> = QueryResult<
  Result | (Result extends readonly (infer Item)[] ? LazyList<Item> : never)
>;

export interface Aggregation<Result> {
  readonly handler: AnyReadHandler;
  readonly args: unknown;
  sum(parts: unknown): Result | Steps<Result>;
}

export interface Sampling<Result> {
  /** Those of the whole result. */
  readonly args: unknown;
  draw(whole: Result, random: Random): Result;
}

/** On whose behalf a write runs. */
export interface Requester {
  readonly caller: Caller;
  readonly token: string;
  /** See `CallOptions.callerAddress`. Empty if it is unknown. */
  readonly address: string;
}

export interface WriteHandler<Args, Result> {
  readonly endpoint: WriteEndpoint<Args, Result>;
  /** Every log command that `command` can return. */
  readonly logs: readonly AnyLogCommand[];
  /**
   * Runs on the leader: validates the request, chooses IDs and timestamps, and returns the command to log.
   *
   * @throws ConsulError if the request is rejected before logging
   */
  command(args: Args, context: HandlerContext, tables: Tables, requester?: Requester): Command<Result>;
  /**
   * The result when the arguments and the state already decide it, so that nothing need be logged.
   * Runs on the leader, before `command`.
   */
  settled?(args: Args, context: HandlerContext, tables: Tables): Result | undefined;
  /**
   * The objects whose owner decides who may make this write. Writes that share a key are authorized and applied one
   * after the other, so that none replaces an object that was still uncommitted when it was authorized.
   */
  ownershipKeys?(args: Args): readonly string[];
  /** Removes from the result what the holder of `token` must not see. */
  redact?(result: Result, context: HandlerContext, token: string): Result;
}

/** A type-erased handler, for lookup by name. */
export interface AnyReadHandler extends Omit<ReadHandler<never, unknown>, 'endpoint'> {
  readonly endpoint: { readonly kind: 'read'; readonly name: string };
}

export interface AnyWriteHandler extends Omit<WriteHandler<never, unknown>, 'endpoint'> {
  readonly endpoint: { readonly kind: 'write'; readonly name: string };
}

export type AnyHandler = AnyReadHandler | AnyWriteHandler;
