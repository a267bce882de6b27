/** Keeps the memory of an object with keys from outside in proportion to their number. */

/** The keys that need a sparse object. Shorter indexes cost little, and longer ones make an object sparse by themselves. */
export const INDEX_KEY = /^\d{3,4}$/;

/** Above the highest index for which V8 uses an array. */
const FAR_INDEX = 2 ** 30;

/**
 * Prepares the object for keys such as `1000`, and returns it. V8 otherwise stores those in an array, which takes 12 kB for
 * that one key. An object that has held a far index keeps a hash table instead.
 */
export function sparseObject<T extends object>(object: T): T {
  if (Object.hasOwn(object, FAR_INDEX)) return object;
  Reflect.set(object, FAR_INDEX, undefined);
  Reflect.deleteProperty(object, FAR_INDEX);
  return object;
}

/** `Object.fromEntries`, for keys from outside. Like it, this defines `__proto__` as an ordinary property. */
export function objectOf<T>(entries: readonly (readonly [string, T])[]): Record<string, T> {
  if (!entries.some(([key]) => INDEX_KEY.test(key))) return Object.fromEntries(entries);
  const object = sparseObject({});
  for (const [key, value] of entries)
    Object.defineProperty(object, key, { value, configurable: true, enumerable: true, writable: true });
  return object;
}
