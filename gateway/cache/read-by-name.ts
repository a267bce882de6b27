/** Reads an object by a name from the catalog, which accepts names that no URL path can address. */

import { isBuffered, type UpstreamResponse } from '../http/message.ts';
import { splitTarget } from '../http/target.ts';

/** An oversized request line can cost the upstream connection, which other requests share. */
const MAX_SEGMENT_LENGTH = 8192;

/**
 * @param read is given the percent-encoded name
 * @returns undefined if the name cannot be addressed; all other errors are left to the caller
 */
export async function readByName<R extends UpstreamResponse>(
  name: string,
  read: (segment: string) => Promise<R>,
): Promise<R | undefined> {
  if (name === '' || !name.isWellFormed()) return undefined;
  const segment = encodeURIComponent(name);
  if (segment.length > MAX_SEGMENT_LENGTH || splitTarget(`/${segment}`).path === undefined) return undefined;
  const response = await read(segment);
  // Agents reject unprintable characters with an empty 400. A bad filter comes with a message.
  const isUnprintable = response.status === 400 && isBuffered(response) && response.body.length === 0;
  return isUnprintable || response.status === 414 || response.status === 431 ? undefined : response;
}
