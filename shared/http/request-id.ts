/**
 * Request IDs: idempotency keys that let a gateway retry a write safely (Ongaro's thesis on Raft, §6.3).
 *
 * A gateway opens a write session and gives each write a sequence number, along with the lowest number that
 * it may still retry. Servers store the results of unsettled writes in the replicated state.
 */

/** Lower case. */
export const REQUEST_ID_HEADER = 'x-proconsul-request-id';

/** `PUT` opens a write session: `{"ID": "<16 hex digits>"}`. */
export const WRITE_SESSION_PATH = '/v1/internal/proconsul/write-session';

export interface RequestId {
  /** The write session ID: 16 lower-case hex digits. */
  readonly session: string;
  /** Unique within the session, ≥ 1. */
  readonly sequence: number;
  /** ≤ `sequence`: the session never sends a lower sequence number again. */
  readonly settledBelow: number;
}

/** A 409 error: the session was never opened, was evicted or is another token's. This attempt was not applied. */
export const UNKNOWN_WRITE_SESSION =
  'Unknown write session: open one with PUT /v1/internal/proconsul/write-session';

/** Follows `UNKNOWN_WRITE_SESSION`, and precedes a name, if a server forwarded an ACL write to the primary datacenter. */
export const IN_DATACENTER = '?dc=';

/** A 409 error: the key belongs to a write with another token, endpoint or arguments. This attempt was not applied. */
export const REQUEST_ID_MISMATCH = 'This request ID was used for a different request';

/** A 409 error: this attempt was not applied, and the outcome of earlier attempts is no longer known. */
export const EXPIRED_REQUEST_ID =
  'This request ID was settled or is no longer remembered: read the data back to see whether the write was applied';

/**
 * A 409 error: an earlier attempt was applied exactly once, but its result is not available. Released gateways match
 * this text, so it also covers reasons other than size.
 */
export const RESULT_NOT_STORED =
  'The write with this request ID was applied, but its result was too large to be remembered';

export function formatRequestId({ session, sequence, settledBelow }: RequestId): string {
  return `${session}.${sequence}.${settledBelow}`;
}

/** Numbers of up to 15 digits are exact. */
const FORM = /^([0-9a-f]{16})\.([1-9]\d{0,14})\.([1-9]\d{0,14})$/;

/** @returns undefined if the text is malformed */
export function parseRequestId(text: string): RequestId | undefined {
  const [, session, sequenceText, settledText] = FORM.exec(text) ?? [];
  if (session === undefined) return undefined;
  const sequence = Number(sequenceText);
  const settledBelow = Number(settledText);
  return settledBelow <= sequence ? { session, sequence, settledBelow } : undefined;
}

/** Names the gateway in a heartbeat or registration. In a poll, two durations follow the name. */
export const GATEWAY_HEADER = 'x-proconsul-gateway';
