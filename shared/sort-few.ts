/** Sorts short lists on hot paths, where `Array.prototype.sort` would allocate about 1 kB for each call. */

const MAX_INSERTION_SORT = 24;

/** Like `items.sort(compare)`: stable and in place. */
export function sortFew<T>(items: T[], compare: (a: T, b: T) => number): T[] {
  if (items.length > MAX_INSERTION_SORT) return items.sort(compare);
  for (let i = 1; i < items.length; i++) {
    const item = items[i] as T;
    let at = i;
    for (; at > 0 && compare(item, items[at - 1] as T) < 0; at--) items[at] = items[at - 1] as T;
    items[at] = item;
  }
  return items;
}
