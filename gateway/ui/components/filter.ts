/** Text matching for the search. */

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
