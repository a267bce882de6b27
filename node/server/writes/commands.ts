/** The commands of the replicated log: how a kind of them is made, and their form as bytes. */

import { Packr } from 'msgpackr';
import { refused } from '../../../shared/errors.ts';
import { atOnce, inSteps, type Steps } from '../../../shared/steps.ts';
import type { ProtocolLevel } from '../../../shared/wire/protocol-level.ts';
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
 * Version of the encoding, the first byte of every command. A server refuses to go on when it meets one that is
 * newer than its own: skipping a command that others apply would corrupt the state.
 */
export const COMMAND_VERSION = 1;

/** Whole numbers come back as numbers while they are safe integers, as bigint above. The typings lack this value. */
const AUTO_INT64: object = { int64AsType: 'auto' };

const packr = new Packr({ useRecords: false, ...AUTO_INT64 });

const POOL_BYTES = 64 * 1024;
/** A buffer of its own costs more than all that is written into it, and Node's pool is shared with what soon goes. */
let pool = Buffer.allocUnsafeSlow(POOL_BYTES);
let pooledBytes = 0;

/** @returns the command as it goes into the log: a version byte, then msgpack */
export function encodeCommand(command: Command): Uint8Array {
  const body = packr.pack(command);
  const bytes = unusedBytes(body.length + 1);
  bytes[0] = COMMAND_VERSION;
  bytes.set(body, 1);
  return bytes;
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

/** @throws Error when the bytes come from a newer version or are no command: the log can't be applied */
export function decodeCommand(bytes: Uint8Array): Command {
  const version = bytes[0];
  if (version !== COMMAND_VERSION)
    throw new Error(
      `log command has version ${String(version)}, this server knows ${COMMAND_VERSION}: it needs a newer release`,
    );
  const command: unknown = packr.unpack(bytes.subarray(1));
  if (typeof command !== 'object' || command === null || !('type' in command)) {
    throw new Error('log command is not an object with a type');
  }
  if (typeof command.type !== 'string') throw new Error('log command type is not text');
  return command as Command;
}

/** What `apply` returns for a command that the state refuses. Plain data, the same on every server. */
export interface Refused {
  readonly refused: string;
}

export function isRefused(applied: unknown): applied is Refused {
  return typeof applied === 'object' && applied !== null && 'refused' in applied;
}

/** What the caller is told. @throws ConsulError for what the state has refused */
export function resultOf(applied: unknown): unknown {
  if (isRefused(applied)) throw refused(applied.refused);
  return applied;
}

/** A kind of command. Called with its fields it gives the command to log. */
export interface LogCommand<Fields, Result> {
  (fields: Fields): Command<Result>;
  readonly type: string;
  /** The protocol level that introduced the command. The leader does not log it below that level. */
  readonly level: ProtocolLevel;
  /**
   * What it does on every server. Pure: nothing but the fields, the index and the state decides.
   *
   * @param index of the entry in the log
   * @returns steps when it takes long: others run in between, and see nothing of it before the last one
   */
  run(store: Store, fields: Fields, index: number): Result | Steps<Result>;
}

/** Of unknown fields: those in the log are what this program has put in, and the log checks its records. */
export type AnyLogCommand = LogCommand<never, unknown>;

export function storeCommand<Fields extends object, Result>(
  type: string,
  level: ProtocolLevel,
  run: LogCommand<Fields, Result>['run'],
): LogCommand<Fields, Result> {
  return Object.assign((fields: Fields): Command<Result> => ({ type, ...fields }), { type, level, run });
}

/** The proposer's wall clock, and the accessor of who asked for the command: see `WritePath.propose`. */
export interface Stamp {
  readonly nowMs?: number;
  readonly by?: string;
}

/**
 * @param apply may refuse, or fail, at any point: what it has changed is undone then
 * @param isLong whether its steps would hold up others
 */
export function logCommand<Fields extends object, Result>(
  type: string,
  level: ProtocolLevel,
  apply: (change: Change, fields: Fields) => Result | Steps<Result>,
  isLong?: (tables: Tables, fields: Fields) => boolean,
): LogCommand<Fields, Result> {
  return storeCommand(type, level, (store, fields: Fields & Stamp, index) => {
    const { by, nowMs = 0 } = fields;
    if (isLong?.(store.tables, fields) !== true)
      return store.change(index, nowMs, (change) => atOnce(apply(change, fields)), by);
    return store.changeInSteps(index, nowMs, (change) => inSteps(apply(change, fields)), by);
  });
}
