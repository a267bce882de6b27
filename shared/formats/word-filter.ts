/** The filters that people type above a list, such as `payments tag:http`. */

/** An item's searchable fields. `tag:web` searches only the field `tag`. */
export type Searchable = Readonly<Record<string, readonly string[]>>;

export interface FilterWord {
  /** As typed. */
  readonly text: string;
  /** What precedes a colon, in lower case, or ''. An item without such a field is searched for all of `text`. */
  readonly field: string;
  readonly value: string;
  /** The value was a JSON string, and must equal one of the field's. */
  readonly isExact: boolean;
}

/** A JSON string after a field's name, or a run of characters other than white space. */
const WORD = /(\w+):("(?:[^"\\\p{Cc}]|\\["\\/bfnrt]|\\u[\da-fA-F]{4})*")|(?=\S)(?:([^\s:]+):)?(\S*)/gu;

export function filterWords(filter: string): FilterWord[] {
  return [...filter.matchAll(WORD)].map(([text, exactField, json, field = '', value = '']) => ({
    text,
    field: (exactField ?? field).toLowerCase(),
    value: json === undefined ? value : JSON.parse(json),
    isExact: json !== undefined,
  }));
}

/** Whether the item contains the word, ignoring case. */
export function matchesWord({ field, isExact, text, value }: FilterWord, item: Searchable): boolean {
  const values = Object.hasOwn(item, field) ? item[field] : undefined;
  if (isExact) return values?.includes(value) === true;
  const wanted = (values ? value : text).toLowerCase();
  const contains = (some: readonly string[]) => some.some((each) => each.toLowerCase().includes(wanted));
  return values ? contains(values) : Object.values(item).some(contains);
}

export function matchesFilter(filter: string, item: Searchable): boolean {
  return filterWords(filter).every((word) => matchesWord(word, item));
}
