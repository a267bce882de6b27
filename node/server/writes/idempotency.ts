/**
 * Idempotent writes: a command with a request ID is applied once, however often it is logged, and its result is
 * returned only to the request that caused it.
 *
 * The command carries a digest of the request's token, endpoint and arguments. Entries from below protocol level 4 have
 * none, so their results are never replayed.
 */

import { hash } from 'node:crypto';
import { badRequest, ConsulError } from '../../../shared/errors.ts';
import {
  EXPIRED_REQUEST_ID,
  parseRequestId,
  REQUEST_ID_HEADER,
  REQUEST_ID_MISMATCH,
  RESULT_NOT_STORED,
  type RequestId,
  UNKNOWN_WRITE_SESSION,
} from '../../../shared/http/request-id.ts';
import type { Caller } from '../../acl/caller.ts';
import type { Steps } from '../../lib/steps.ts';
import type { StoredWriteResult } from '../../state/records.ts';
import type { Store } from '../../state/store.ts';
import {
  acceptsWrite,
  lookUpWrite,
  packResult,
  recordWrite,
  storedWrites,
  unpackResult,
  type WriteLookup,
} from '../../state/writes/write-sessions.ts';
import type { Command, Stamp } from '../commands/commands.ts';
import { boundArguments, mayBeFiltered, replayedResult, storedPart } from './replay-rules.ts';

/** The request ID as stored in a command, with the proposer's clock. Entries from below protocol level 4 lack the optional fields. */
export type OnceField = readonly [
  session: string,
  sequence: number,
  settledBelow: number,
  nowMs: number,
  digest?: string,
  keepsResult?: boolean,
];

/** A write with an idempotency key, as the leader received it. */
export interface KeyedRequest {
  readonly id: RequestId;
  readonly name: string;
  readonly args: unknown;
  readonly digest: string;
}

/** The result of `apply` for a command that was skipped. Plain data. */
interface SkippedWrite {
  readonly notAgain: Exclude<WriteLookup, { readonly kind: 'new' }>;
}

/** 120 bits in base64. */
const DIGEST_LENGTH = 20;
const NO_RESULT: StoredWriteResult = { result: undefined, bytes: 1 };

/** @throws ConsulError 400 if the request ID is malformed */
export function requestIdOf(text: string): RequestId {
  const id = parseRequestId(text);
  if (id === undefined)
    throw badRequest(
      `${REQUEST_ID_HEADER} must be SESSION.SEQUENCE.SETTLED, as described in docs/gateway/routing.md`,
    );
  return id;
}

/** Equal for equal requests, whether they reached the leader directly or were encoded on the way. */
export function requestDigest(token: string, name: string, args: unknown): string {
  const text = canonicalText([token, name, boundArguments(name, args)]);
  return hash('sha256', text, 'base64').slice(0, DIGEST_LENGTH);
}

/**
 * Looks up a stored result before proposing.
 *
 * @returns undefined if the write has not been applied
 * @throws ConsulError 409
 */
export function storedResultOf(
  store: Store,
  request: KeyedRequest,
  caller: Caller | undefined,
): { readonly applied: unknown } | undefined {
  const write = { ...request.id, by: caller?.accessor ?? '' };
  const lookup = lookUpWrite(store.tables, write);
  if (lookup.kind === 'new') return undefined;
  if (lookup.kind === 'known' && isRetry(request, lookup.stored) === false)
    requireSession(store, request, caller);
  return { applied: replayed(store, request, lookup) };
}

/**
 * Call this last before proposing. A gateway reacts by opening a session, which a denied request must not cause.
 *
 * @throws ConsulError 409 if the session is another token's
 */
export function requireSession(store: Store, { id }: KeyedRequest, caller: Caller | undefined): void {
  if (!acceptsWrite(store.tables, { ...id, by: caller?.accessor ?? '' }))
    throw conflict(UNKNOWN_WRITE_SESSION);
}

/** Whether this request was applied and returned `true`. Needs no valid token, since a logout deletes its own. */
export function hasSucceeded({ tables }: Store, request: KeyedRequest): boolean {
  return storedWrites(tables, request.id).some(
    ({ digest, result }) => digest === request.digest && result === true,
  );
}

/** Builds the field for a proposal. */
export function onceField(
  { id, name, args, digest }: KeyedRequest,
  caller: Caller | undefined,
  nowMs: number,
): OnceField {
  const { session, sequence, settledBelow } = id;
  const keepsResult = caller === undefined || !mayBeFiltered(name, args, caller.authorizer);
  return [session, sequence, settledBelow, nowMs, digest, keepsResult];
}

/**
 * Resolves the result of a proposal, which was skipped if another attempt committed first.
 *
 * @throws ConsulError 409
 */
export function checkApplied(store: Store, request: KeyedRequest, applied: unknown): unknown {
  return isSkipped(applied) ? replayed(store, request, applied.notAgain) : applied;
}

/**
 * Applies a command with a `once` field, unless it was applied before.
 *
 * @param apply applies the command itself
 * @returns the result, or `SkippedWrite`
 */
export function* applyOnce(
  store: Store,
  command: Command & Stamp,
  index: number,
  apply: () => Steps<unknown>,
): Steps<unknown> {
  // The cast is safe: `onceField` built the field, and the log is checksummed.
  const [session, sequence, settledBelow, nowMs, digest, keepsResult = true] = command.once as OnceField;
  const write = { session, sequence, settledBelow, by: command.by ?? '' };
  const lookup = lookUpWrite(store.tables, write);
  if (lookup.kind !== 'new') return { notAgain: lookup } satisfies SkippedWrite;
  const applied = yield* apply();
  if (digest === undefined) {
    // An old entry must replay as it was first applied, which stored the whole result.
    recordWrite(store.tables, write, packResult(applied), index, nowMs);
    return applied;
  }
  const { result, bytes } = keepsResult ? packResult(storedPart(command.type, applied)) : NO_RESULT;
  recordWrite(store.tables, write, { result, bytes, digest }, index, nowMs);
  return applied;
}

/** @throws ConsulError 409 */
function replayed(store: Store, request: KeyedRequest, lookup: SkippedWrite['notAgain']): unknown {
  if (lookup.kind === 'unknown-session') throw conflict(UNKNOWN_WRITE_SESSION);
  if (lookup.kind === 'forgotten') throw conflict(EXPIRED_REQUEST_ID);
  const isSame = isRetry(request, lookup.stored);
  if (isSame === false) throw conflict(REQUEST_ID_MISMATCH);
  const { result } = lookup.stored;
  if (isSame === undefined || result === undefined) throw conflict(RESULT_NOT_STORED);
  return replayedResult(request.name, request.args, unpackResult(result), store.tables);
}

/** @returns undefined if the stored write has no digest. It may be this request, which must then not be sent again. */
function isRetry(request: KeyedRequest, { digest }: StoredWriteResult): boolean | undefined {
  return digest === undefined ? undefined : digest === request.digest;
}

function isSkipped(applied: unknown): applied is SkippedWrite {
  return typeof applied === 'object' && applied !== null && 'notAgain' in applied;
}

function conflict(text: string): ConsulError {
  return new ConsulError('conflict', 409, text);
}

/** Ignores the order of fields, undefined fields, and the difference between a number and a bigint. */
function canonicalText(value: unknown): string {
  if (typeof value === 'string') return `${value.length}"${value}`;
  if (typeof value !== 'object' || value === null) return `${value}`;
  if (value instanceof Uint8Array) return `<${hash('sha256', value, 'base64')}>`;
  if (Array.isArray(value)) return `[${value.map(canonicalText).join()}]`;
  let text = '{';
  for (const name of Object.keys(value).sort()) {
    const field: unknown = Reflect.get(value, name);
    if (field !== undefined) text += `${name.length}"${name}${canonicalText(field)},`;
  }
  return `${text}}`;
}
