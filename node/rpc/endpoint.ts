/**
 * A named operation as callers see it: name, kind, arguments and result. HTTP, DNS, client agents and other datacenters
 * all call the same ones; `server/handlers` says how a server answers.
 */

import { badRequest } from '../../shared/errors.ts';
import { type Fields, problemOf, type Shape, type StaticFields, struct } from '../../shared/model/shape.ts';
import { BASE_LEVEL, type ProtocolLevel } from '../../shared/wire/protocol-level.ts';

declare const types: unique symbol;

interface Endpoint<Args, Result> {
  /** Consul's name, `Health.ServiceNodes`. Unique; travels over RPC. */
  readonly name: string;
  /** Plain data that msgpack can carry. What comes over the network is held against it. */
  readonly args: Shape;
  /** What handlers answer; tests hold them to it. */
  readonly result: Shape;
  /** The protocol level that introduced the endpoint. A test fails when a new one claims an old level. */
  readonly level: ProtocolLevel;
  readonly [types]?: { args: Args; result: Result };
}

export interface ReadEndpoint<Args, Result> extends Endpoint<Args, Result> {
  readonly kind: 'read';
}

export interface WriteEndpoint<Args, Result> extends Endpoint<Args, Result> {
  readonly kind: 'write';
}

export type AnyEndpoint = ReadEndpoint<never, unknown> | WriteEndpoint<never, unknown>;

/** @param args an object's fields, or a shape */
export function readEndpoint<Args extends Fields | Shape, Result>(
  name: string,
  args: Args,
  result: Shape<Result>,
  level: ProtocolLevel = BASE_LEVEL,
): ReadEndpoint<ArgsOf<Args>, Result> {
  return { kind: 'read', name, args: shapeOf(args), result, level };
}

export function writeEndpoint<Args extends Fields | Shape, Result>(
  name: string,
  args: Args,
  result: Shape<Result>,
  level: ProtocolLevel = BASE_LEVEL,
): WriteEndpoint<ArgsOf<Args>, Result> {
  return { kind: 'write', name, args: shapeOf(args), result, level };
}

type ArgsOf<Args> =
  Args extends Shape<infer T> ? T : Args extends Fields ? Readonly<StaticFields<Args>> : never;

function shapeOf(args: Fields | Shape): Shape {
  return typeof args.is === 'string' ? (args as Shape) : struct('', args as Fields);
}

export function isEndpoint(value: unknown): value is AnyEndpoint {
  return typeof value === 'object' && value !== null && 'kind' in value && 'args' in value;
}

/** For arguments that came over the network. @throws ConsulError 400 when they aren't what the endpoint takes */
export function checkArguments(
  { name, args: shape }: Pick<AnyEndpoint, 'args' | 'name'>,
  args: unknown,
): void {
  const problem = problemOf(shape, args);
  if (problem !== undefined) throw badRequest(`malformed arguments for ${name}: ${problem}`);
}
