/** Limits the results that are held in one piece. Every instance repeats its node, so a small state can give a huge result. */

import { encodedSize } from '../../shared/collections/value-size.ts';
import { ConsulError } from '../../shared/errors.ts';
import { LazyList, materialize } from '../lib/lazy-list.ts';

export const MAX_REPLY_BYTES = 64 * 1024 * 1024;
/** Building a key's entry copies its value to the heap. Agents read listings of keys as JSON, which is streamed. */
const MAX_BUILT_BYTES = 16 * 1024 * 1024;

/** A query's value in one piece. @throws ConsulError 500 before it builds a list that is known to be too large */
export function wholeValue(value: unknown): unknown {
  if (value instanceof LazyList && value.sizeAt !== undefined)
    for (let at = 0, bytes = 0; at < value.length; at++) {
      bytes += value.sizeAt(at);
      if (bytes > MAX_BUILT_BYTES)
        throw new ConsulError('too-large', 500, 'the result is larger than 16 MiB: read it as JSON');
    }
  return materialize(value);
}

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
