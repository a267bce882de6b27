/** Validates node and service metadata from configuration files, the API and the Raft log. */

import { type AdmitsKey, discoveredName, extendedKeys, isExtendedKey, NO_KEY } from './meta-keys.ts';

export const MAX_PAIRS = 64;
export const MAX_KEY_LENGTH = 128;
/** Bytes of UTF-8. */
export const MAX_VALUE_BYTES = 512;

const encoder = new TextEncoder();

/**
 * @param allowsReserved whether keys may begin with `consul-`
 * @param admits which extended keys are valid. Only a service may have any.
 * @returns Consul's error message, or undefined if the metadata is valid
 */
export function metadataProblem(
  meta: Readonly<Record<string, string>> | null,
  allowsReserved = false,
  admits: AdmitsKey = NO_KEY,
): string | undefined {
  if (meta === null) return undefined;
  const pairs = Object.entries(meta);
  if (pairs.length > MAX_PAIRS) return `Node metadata cannot contain more than ${MAX_PAIRS} key/value pairs`;
  for (const [key, value] of pairs) {
    const problem = pairProblem(key, value, allowsReserved, admits);
    if (problem !== undefined) return `Couldn't load metadata pair ('${key}', '${value}'): ${problem}`;
  }
  return undefined;
}

/** Also refuses an extended key that Prometheus could not tell from another. Consul accepts that between its own keys. */
export function instanceMetaProblem(
  meta: Readonly<Record<string, string>> | null,
  admits: AdmitsKey,
): string | undefined {
  const problem = metadataProblem(meta, false, admits);
  if (problem !== undefined) return problem;
  for (const key of extendedKeys(meta)) {
    const label = discoveredName(key);
    const other = Object.keys(meta ?? {}).find((each) => each !== key && discoveredName(each) === label);
    if (other !== undefined)
      return `Keys '${key}' and '${other}' would both become the Prometheus label '${label}'`;
  }
  return undefined;
}

function pairProblem(
  key: string,
  value: string,
  allowsReserved: boolean,
  admits: AdmitsKey,
): string | undefined {
  if (key === '') return 'Key cannot be blank';
  if (!/^[a-zA-Z0-9_-]+$/.test(key) && !(isExtendedKey(key) && admits(key)))
    return 'Key contains invalid characters';
  if (key.length > MAX_KEY_LENGTH) return `Key is too long (limit: ${MAX_KEY_LENGTH} characters)`;
  if (!allowsReserved && key.startsWith('consul-'))
    return "Key prefix 'consul-' is reserved for internal use";
  // A UTF-16 code unit takes at most three bytes.
  if (value.length * 3 > MAX_VALUE_BYTES && encoder.encode(value).length > MAX_VALUE_BYTES)
    return `Value is too long (limit: ${MAX_VALUE_BYTES} characters)`;
  return undefined;
}
