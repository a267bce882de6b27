/** IDs of new objects. */

import { type Random, randomUuid } from '../../../shared/env.ts';
import { refused } from '../../../shared/errors.ts';
import { RESERVED_PREFIX } from '../../../shared/model/acl.ts';

export const UUID = /^[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i;

/**
 * Validates a requested ID, or generates an unused one if none was requested.
 *
 * @param field the field name for error messages, such as `Token: AccessorID`
 * @throws ConsulError 500 `Invalid Token: AccessorID is already in use`
 */
export function freeId(
  requested: string,
  field: string,
  isTaken: (id: string) => boolean,
  random: Random,
): string {
  if (requested === '') {
    let id = randomUuid(random);
    while (isTaken(id)) id = randomUuid(random);
    return id;
  }
  if (requested.startsWith(RESERVED_PREFIX))
    throw refused(`Invalid ${field} - UUIDs with the prefix "${RESERVED_PREFIX}" are reserved`);
  if (!UUID.test(requested)) throw refused(`Invalid ${field} - not a valid UUID`);
  if (isTaken(requested)) throw refused(`Invalid ${field} is already in use`);
  return requested;
}
