/** Limits the results that are encoded in one piece. Every instance repeats its node, so a small state can give a huge result. */

import { ConsulError } from '../../shared/errors.ts';

export const MAX_REPLY_BYTES = 64 * 1024 * 1024;
/** Also bounds the time that encoding takes. */
const VALUE_BYTES = 8;

/** @throws ConsulError 500 if the value is too large to encode at once */
export function requireEncodable(value: unknown, format: 'json' | 'msgpack'): void {
  let leftBytes = MAX_REPLY_BYTES;
  const visit = (each: unknown): void => {
    leftBytes -= VALUE_BYTES + (typeof each === 'string' || each instanceof Uint8Array ? each.length : 0);
    if (leftBytes < 0)
      throw new ConsulError(
        'too-large',
        500,
        'the result is larger than 64 MiB: select fewer instances, as with a tag',
      );
    if (Array.isArray(each)) for (const item of each) visit(item);
    else if (typeof each === 'object' && !(each instanceof Uint8Array))
      for (const name in each) {
        // MessagePack writes the names of like objects once.
        if (format === 'json') leftBytes -= name.length;
        visit(Reflect.get(each, name));
      }
  };
  visit(value);
}
