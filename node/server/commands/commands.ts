/** Defines and encodes the commands of the Raft log. */

import { refused } from '../../../shared/errors.ts';
import { MIN_PEER_LEVEL, type ProtocolLevel, SUPPORTED_LEVEL } from '../../../shared/wire/protocol-level.ts';
import { AUTO_INT64, createPackr } from '../../lib/packr.ts';
import { inSteps, runToCompletion, type Steps } from '../../lib/steps.ts';
import type { Change } from '../../state/change.ts';
import type { Store } from '../../state/store.ts';
import type { Tables } from '../../state/tables.ts';

declare const resultOfCommand: unique symbol;

/** A log command before encoding, made by a `LogCommand`. Plain data, no bigint beyond uint64. */
export interface Command<Result = unknown> {
  readonly type: string;
  readonly [field: string]: unknown;
  readonly [resultOfCommand]?: Result;
}

/**
 * The encoding version, the first byte of every command. A server stops on a newer version, because skipping
 * a command that others apply would corrupt its state.
 */
export const COMMAND_VERSION = 1;

const packr = createPackr(AUTO_INT64);

const POOL_BYTES = 64 * 1024;
/**
 * A dedicated buffer pool: allocating per command is expensive, and Node's pool is shared with short-lived
 * buffers.
 */
let pool = Buffer.allocUnsafeSlow(POOL_BYTES);
let pooledBytes = 0;

/** @returns the command as it goes into the log: a version byte, then msgpack */
export function encodeCommand(command: Command): Uint8Array {
  const body = packr.packBriefly(command);
  const bytes = unusedBytes(body.length + 1);
  bytes[0] = COMMAND_VERSION;
  bytes.set(body, 1);
  return bytes;
}

/** The length of `encodeCommand`'s result. */
export function encodedLength(command: Command): number {
  return packr.packBriefly(command).length + 1;
}

function unusedBytes(length: number): Buffer {
  if (length > POOL_BYTES / 8) return Buffer.allocUnsafeSlow(length);
  if (pooledBytes + length > POOL_BYTES) {
    pool = Buffer.allocUnsafeSlow(POOL_BYTES);
    pooledBytes = 0;
  }
  pooledBytes += length;
  return pool.subarray(pooledBytes - length, pooledBytes);
}

/**
 * @param level the cluster's, so that all servers decode the command alike
 * @throws Error if the command is malformed or from a newer version, so that the log cannot be applied
 */
export function decodeCommand(bytes: Uint8Array, level: number = SUPPORTED_LEVEL): Command {
  const version = bytes[0];
  if (version !== COMMAND_VERSION)
    throw new Error(
      `log command has version ${String(version)}, this server knows ${COMMAND_VERSION}: it needs a newer release`,
    );
  const command: unknown = packr.unpack(bytes.subarray(1), level >= 5);
  if (typeof command !== 'object' || command === null || !('type' in command)) {
    throw new Error('log command is not an object with a type');
  }
  if (typeof command.type !== 'string') throw new Error('log command type is not text');
  return command as Command;
}

/** The result of `apply` for a rejected command. Plain data, identical on every server. */
export interface Refused {
  readonly refused: string;
}

export function isRefused(applied: unknown): applied is Refused {
  return typeof applied === 'object' && applied !== null && 'refused' in applied;
}

/**
 * Unwraps the result of `apply`.
 *
 * @throws ConsulError if the command was rejected
 */
export function resultOf(applied: unknown): unknown {
  if (isRefused(applied)) throw refused(applied.refused);
  return applied;
}

/** A command type. Calling it with its fields builds a command. */
export interface LogCommand<Fields, Result> {
  (fields: Fields): Command<Result>;
  readonly type: string;
  /** The protocol level that introduced the command. The leader does not log it below that level. */
  readonly level: ProtocolLevel;
  /**
   * Applies the command. Must depend only on the fields, the index and the state.
   *
   * @param index the entry's log index
   * @returns the result or, for a long command, steps whose changes are invisible until the last one
   */
  run(store: Store, fields: Fields, index: number): Result | Steps<Result>;
}

/** A type-erased command. Its fields are trusted, since servers write them and the log is checksummed. */
export type AnyLogCommand = LogCommand<never, unknown>;

/** A command's type, and its protocol level if that is above `MIN_PEER_LEVEL`. */
type Declared = string | readonly [type: string, level: ProtocolLevel];

export function storeCommand<Fields extends object, Result>(
  declared: Declared,
  run: LogCommand<Fields, Result>['run'],
): LogCommand<Fields, Result> {
  const [type, level] = typeof declared === 'string' ? [declared, MIN_PEER_LEVEL] : declared;
  return Object.assign((fields: Fields): Command<Result> => ({ type, ...fields }), { type, level, run });
}

/** The proposer's wall clock and the caller's accessor ID and address; see `WritePath.propose`. */
export interface Stamp {
  readonly nowMs?: number;
  readonly by?: string;
  readonly caller?: string;
}

/**
 * @param apply may throw at any point, which rolls its changes back
 * @param isLong whether the command must be applied incrementally to avoid blocking the event loop
 */
export function logCommand<Fields extends object, Result>(
  declared: Declared,
  apply: (change: Change, fields: Fields) => Result | Steps<Result>,
  isLong?: (tables: Tables, fields: Fields) => boolean,
): LogCommand<Fields, Result> {
  return storeCommand(declared, (store, fields: Fields & Stamp, index) => {
    const { by, caller, nowMs = 0 } = fields;
    if (isLong?.(store.tables, fields) !== true)
      return store.change(index, nowMs, (change) => runToCompletion(apply(change, fields)), by, caller);
    return store.changeInSteps(index, nowMs, (change) => inSteps(apply(change, fields)), by, caller);
  });
}
