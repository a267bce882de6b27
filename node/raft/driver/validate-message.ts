/** Rejects messages that no correct server could have sent, before they reach the core. */

import type { CoreState } from '../core/state.ts';
import type { WireMessage } from '../transport/codec.ts';

/**
 * Each election increments the term by one, so a gap this large is implausible. Without a limit, a faulty or
 * malicious message could exhaust the term range.
 */
const MAX_TERMS_AHEAD = 2 ** 24;

/** @returns the reason why the message is invalid, or undefined if it is valid */
export function validateMessage(
  { role, term }: Pick<CoreState, 'role' | 'term'>,
  message: WireMessage,
): string | undefined {
  if (term > 0 && message.term - term > MAX_TERMS_AHEAD)
    return `term ${message.term} is too far ahead of ${term}`;
  const isLeaderMessage =
    message.kind === 'append' || message.kind === 'heartbeat' || message.kind === 'snapshot-chunk';
  if (isLeaderMessage && role === 'leader' && message.term === term)
    return `a peer claims to lead term ${term}, which this server leads`;
  return undefined;
}
