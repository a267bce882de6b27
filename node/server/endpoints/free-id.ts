/** IDs of new objects. */

import { type Random, randomUuid } from '../../../shared/env.ts';
import { refused } from '../../../shared/errors.ts';
import { RESERVED_PREFIX } from '../../../shared/model/acl.ts';

export const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

/**
 * Validates a requested ID, or generates an unused one if none was requested.
 *
 * @param what the field name for error messages, such as `Token: AccessorID`
 * @throws ConsulError 500 `Invalid Token: AccessorID is already in use`
 */
export function freeId(
  asked: string,
  what: string,
  isTaken: (id: string) => boolean,
  random: Random,
): string {
  if (asked === '') {
    let id = randomUuid(random);
    while (isTaken(id)) id = randomUuid(random);
    return id;
  }
  if (asked.startsWith(RESERVED_PREFIX))
    throw refused(`Invalid ${what} - UUIDs with the prefix "${RESERVED_PREFIX}" are reserved`);
  if (!UUID.test(asked)) throw refused(`Invalid ${what} - not a valid UUID`);
  if (isTaken(asked)) throw refused(`Invalid ${what} is already in use`);
  return asked;
}
