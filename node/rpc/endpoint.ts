/**
 * An RPC endpoint definition: name, kind, and argument and result schemas. HTTP, DNS, client agents and other
 * datacenters all call the same endpoints; `server/handlers` implements them.
 */

import { badRequest } from '../../shared/errors.ts';
import {
  type Fields,
  type Schema,
  type StaticFields,
  struct,
  validationError,
} from '../../shared/model/schema.ts';
import { MIN_PEER_LEVEL, type ProtocolLevel } from '../../shared/wire/protocol-level.ts';

declare const types: unique symbol;

interface Endpoint<Args, Result> {
  /** Consul's name, `Health.ServiceNodes`. Unique; travels over RPC. */
  readonly name: string;
  /**
   * The schema of the arguments, which must be msgpack-compatible. Network requests are validated against it.
   */
  readonly args: Schema;
  /** The schema of the result, enforced by tests. */
  readonly result: Schema;
  /** The protocol level that introduced the endpoint. A test fails when a new one claims an old level. */
  readonly level: ProtocolLevel;
  /** Set by `essential`. */
  readonly isEssential?: true;
  /** Set by `background`. */
  readonly isBackground?: true;
  readonly [types]?: { args: Args; result: Result };
}

export interface ReadEndpoint<Args, Result> extends Endpoint<Args, Result> {
  readonly kind: 'read';
  /** Whether a blocking query can keep a copy current. Set by `followable`. */
  readonly isFollowable?: true;
}

export interface WriteEndpoint<Args, Result> extends Endpoint<Args, Result> {
  readonly kind: 'write';
}

export type AnyEndpoint = ReadEndpoint<never, unknown> | WriteEndpoint<never, unknown>;

/** @param args a schema, or the fields of an object schema */
export function readEndpoint<Args extends Fields | Schema, Result>(
  name: string,
  args: Args,
  result: Schema<Result>,
  level: ProtocolLevel = MIN_PEER_LEVEL,
): ReadEndpoint<ArgsOf<Args>, Result> {
  return { kind: 'read', name, args: shapeOf(args), result, level };
}

/** Declares that every change of the result, apart from an order by distance, raises its index and wakes blocking queries. */
export function followable<Args, Result>(endpoint: ReadEndpoint<Args, Result>): ReadEndpoint<Args, Result> {
  return { ...endpoint, isFollowable: true };
}

export function writeEndpoint<Args extends Fields | Schema, Result>(
  name: string,
  args: Args,
  result: Schema<Result>,
  level: ProtocolLevel = MIN_PEER_LEVEL,
): WriteEndpoint<ArgsOf<Args>, Result> {
  return { kind: 'write', name, args: shapeOf(args), result, level };
}

/** Exempts an endpoint from `limits.request_limits`, because it keeps locks and health current or stops a caller. */
export function essential<E extends Pick<AnyEndpoint, 'name'>>(endpoint: E): E {
  return { ...endpoint, isEssential: true };
}

/** Declares that agents call the endpoint on their own schedule, so that no caller's queue applies to it. */
export function background<E extends Pick<AnyEndpoint, 'name'>>(endpoint: E): E {
  return { ...endpoint, isBackground: true };
}

type ArgsOf<Args> =
  Args extends Schema<infer T> ? T : Args extends Fields ? Readonly<StaticFields<Args>> : never;

function shapeOf(args: Fields | Schema): Schema {
  return typeof args.is === 'string' ? (args as Schema) : struct('', args as Fields);
}

export function isEndpoint(value: unknown): value is AnyEndpoint {
  return typeof value === 'object' && value !== null && 'kind' in value && 'args' in value;
}

/**
 * Validates arguments received over the network.
 *
 * @throws ConsulError 400 if they do not match the schema
 */
export function checkArguments(
  { name, args: shape }: Pick<AnyEndpoint, 'args' | 'name'>,
  args: unknown,
): void {
  const problem = validationError(shape, args);
  if (problem !== undefined) throw badRequest(`malformed arguments for ${name}: ${problem}`);
}
