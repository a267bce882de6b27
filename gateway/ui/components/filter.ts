/** Text matching for list filters and search. */

/** An item's searchable fields. `tag:web` searches only the field `tag`. */
export type Searchable = Readonly<Record<string, readonly string[]>>;

/** A JSON string after a field's name, or a run of characters other than white space. */
const WORD = /(\w+):("(?:[^"\\]|\\.)*")|\S+/g;

/**
 * Whether the item contains every word of the filter, ignoring case. A word of the form `field:value` must match in
 * that field, and `field:"value"` must equal one of its values.
 */
export function matchesFilter(filter: string, item: Searchable): boolean {
  const valuesOf = (field: string) =>
    Object.hasOwn(item, field.toLowerCase()) ? item[field.toLowerCase()] : undefined;
  return [...filter.matchAll(WORD)].every(([word, exactField, exact]) => {
    if (exactField !== undefined)
      return valuesOf(exactField)?.some((value) => JSON.stringify(value) === exact);
    const colon = word.indexOf(':');
    const field = colon > 0 ? valuesOf(word.slice(0, colon)) : undefined;
    const wanted = word.slice(field === undefined ? 0 : colon + 1).toLowerCase();
    return (field ?? Object.values(item).flat()).some((value) => value.toLowerCase().includes(wanted));
  });
}

/**
 * Returns the items whose name contains every word of `text`. Exact matches rank first, then prefix matches,
 * then matches at a word boundary. Shorter names break ties.
 */
export function bestMatches<T extends { readonly name: string }>(
  text: string,
  items: readonly T[],
  limit: number,
): T[] {
  const words = text.toLowerCase().split(/\s+/);
  const [first = ''] = words;
  return items
    .flatMap((item) => {
      const name = item.name.toLowerCase();
      if (!words.every((word) => name.includes(word))) return [];
      const at = name.indexOf(first);
      const isPart = at === 0 || /[^a-z0-9]/.test(name[at - 1] ?? '');
      return { item, rank: (name === first ? 0 : at === 0 ? 1 : isPart ? 2 : 3) * 10_000 + name.length };
    })
    .sort((a, b) => a.rank - b.rank)
    .slice(0, limit)
    .map(({ item }) => item);
}
