/** Request paths that end in a user-chosen ID. */

import { badRequest } from '../errors.ts';

const PREFIXES = [
  'agent/service/(?!/*register$)',
  'agent/check/(?:deregister|pass|warn|fail|update)/',
  'agent/health/service/id/',
  'config/[a-z-]+/',
  'internal/proconsul/holders/(?:service|check)/',
];
const ID_PATH = new RegExp(`^/v1/(?:${PREFIXES.join('|')})`);

/**
 * Whether a decoded path must be taken literally. Registration accepts IDs such as `http://host`, which path
 * normalization or the filter for unprintable characters would make impossible to deregister.
 */
export function endsInId(path: string): boolean {
  return ID_PATH.test(path);
}

/** Percent-encoded, this still fits into the request line that agents and gateways accept by default. */
const MAX_ID_BYTES = 4096;

/** @throws ConsulError 400 for an ID that clients could not put into the URL that deregisters it */
export function requireAddressable(...ids: readonly (string | undefined)[]): void {
  for (const id of ids) {
    if (id === '.' || id === '..') throw badRequest(`Invalid ID "${id}": HTTP clients remove it from URLs`);
    if (new TextEncoder().encode(id).length > MAX_ID_BYTES)
      throw badRequest(`Invalid ID: longer than ${MAX_ID_BYTES} bytes`);
  }
}
