/** How a server answers the endpoints: the seam between state and everything around it (forwarding, blocking, rendering). */

import type { Env } from '../../shared/env.ts';
import type { LazyList } from '../../shared/lazy-list.ts';
import type { Steps } from '../../shared/steps.ts';
import type { ReadEndpoint, WriteEndpoint } from '../rpc/endpoint.ts';
import type { Answer } from '../state/answer.ts';
import type { Tables } from '../state/tables.ts';
import type { AnyLogCommand, Command } from './writes/commands.ts';

/** Facts about this server that a handler may need and the state does not hold. */
export interface HandlerContext {
  readonly env: Env;
  readonly datacenter: string;
  readonly nodeName: string;
  /** Milliseconds, default 10 s. */
  readonly sessionTtlMinMs: number;
}

export interface ReadHandler<Args, Result> {
  readonly endpoint: ReadEndpoint<Args, Result>;
  /**
   * A pure function of state and arguments; the answer is kept until a topic moves. What may take long is made in steps,
   * on tables that don't change meanwhile. @throws ConsulError, Refusal
   */
  ask(tables: Tables, args: Args): Asked<Result> | Steps<Asked<Result>>;
  /** For who may not see everything: what is to be asked first, and how the answer is made of what may be seen of that. */
  parts?(args: Args): AnswerParts<Result> | undefined;
}

/** A long list may be one that makes its items when they are sent. */
type Asked<Result> = Answer<Result | (Result extends readonly (infer Item)[] ? LazyList<Item> : never)>;

export interface AnswerParts<Result> {
  readonly handler: AnyReadHandler;
  readonly args: unknown;
  sum(parts: unknown): Result | Steps<Result>;
}

export interface WriteHandler<Args, Result> {
  readonly endpoint: WriteEndpoint<Args, Result>;
  /** All that `command` may make. */
  readonly logs: readonly AnyLogCommand[];
  /**
   * Runs on the leader: validates, chooses identifiers and times, and says what to log.
   * @throws ConsulError when refused before anything is logged
   */
  command(args: Args, context: HandlerContext, tables: Tables): Command<Result>;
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
}

/** A handler whose argument and result types are not known: for tables by name. */
export interface AnyReadHandler extends Omit<ReadHandler<never, unknown>, 'endpoint'> {
  readonly endpoint: { readonly kind: 'read'; readonly name: string };
}

export interface AnyWriteHandler extends Omit<WriteHandler<never, unknown>, 'endpoint'> {
  readonly endpoint: { readonly kind: 'write'; readonly name: string };
}

export type AnyHandler = AnyReadHandler | AnyWriteHandler;
