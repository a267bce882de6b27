/** Validates node and service metadata from configuration files, the API and the Raft log. */

export const MAX_PAIRS = 64;
export const MAX_KEY_LENGTH = 128;
/** Bytes of UTF-8. */
export const MAX_VALUE_BYTES = 512;

const encoder = new TextEncoder();

/**
 * @param allowsReserved whether keys may begin with `consul-`
 * @returns Consul's error message, or undefined if the metadata is valid
 */
export function metadataProblem(
  meta: Readonly<Record<string, string>> | null,
  allowsReserved = false,
): string | undefined {
  if (meta === null) return undefined;
  const pairs = Object.entries(meta);
  if (pairs.length > MAX_PAIRS) return `Node metadata cannot contain more than ${MAX_PAIRS} key/value pairs`;
  for (const [key, value] of pairs) {
    const problem = pairProblem(key, value, allowsReserved);
    if (problem !== undefined) return `Couldn't load metadata pair ('${key}', '${value}'): ${problem}`;
  }
  return undefined;
}

function pairProblem(key: string, value: string, allowsReserved: boolean): string | undefined {
  if (key === '') return 'Key cannot be blank';
  if (!/^[a-zA-Z0-9_-]+$/.test(key)) return 'Key contains invalid characters';
  if (key.length > MAX_KEY_LENGTH) return `Key is too long (limit: ${MAX_KEY_LENGTH} characters)`;
  if (!allowsReserved && key.startsWith('consul-'))
    return "Key prefix 'consul-' is reserved for internal use";
  // A UTF-16 code unit takes at most three bytes.
  if (value.length * 3 > MAX_VALUE_BYTES && encoder.encode(value).length > MAX_VALUE_BYTES)
    return `Value is too long (limit: ${MAX_VALUE_BYTES} characters)`;
  return undefined;
}
