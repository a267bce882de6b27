/** Limits the results that are held in one piece. Every instance repeats its node, so a small state can give a huge result. */

import { encodedSize } from '../../shared/collections/value-size.ts';
import { ConsulError } from '../../shared/errors.ts';

export const MAX_REPLY_BYTES = 64 * 1024 * 1024;

/** @throws ConsulError 500 if the value is too large to encode at once */
export function requireEncodable(value: unknown): void {
  if (encodedSize(value, MAX_REPLY_BYTES) > MAX_REPLY_BYTES) throw replyTooLarge();
}

export function replyTooLarge(): ConsulError {
  return new ConsulError(
    'too-large',
    500,
    'the result is larger than 64 MiB: select fewer instances, as with a tag',
  );
}
