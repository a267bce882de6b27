/** Renders large JSON values in chunks. */

import { renderJson } from '../../shared/formats/json.ts';
import { LazyList, materialize, type Sliceable } from './lazy-list.ts';

/** The number of list elements or object properties in the first chunk. */
const FIRST_ITEMS = 8;
/** The item limit of later chunks. It is low because upcoming items may be much larger than previous ones. */
const MAX_ITEMS = 64;
/** The target chunk length in characters. */
const TARGET_CHUNK_LENGTH = 32 << 10;
/** The assumed length of an item that has not been rendered yet. */
const ITEM_LENGTH = 200;

export interface RenderedPart {
  readonly text: string;
  /** The estimated remaining length. 0 marks the last chunk. */
  readonly lengthLeft: number;
}

/** Yields chunks that concatenate to the output of `renderJson`. */
export function* renderInParts(value: unknown, pretty: boolean): Generator<RenderedPart, undefined> {
  const isList = Array.isArray(value) || value instanceof LazyList;
  const items: Sliceable<unknown> | undefined = isList
    ? value
    : isRecord(value)
      ? membersOf(value)
      : undefined;
  if (isRecord(value) && hasFewLargeMembers(value)) {
    yield* membersInParts(membersOf(value), pretty);
    return;
  }
  if (items === undefined || items.length <= FIRST_ITEMS) {
    yield { text: renderJson(materialize(value), pretty), lengthLeft: 0 };
    return;
  }
  // The delimiters around and between items, including line breaks in pretty mode.
  const [start, between, end] = pretty
    ? [2, ',\n', isList ? '\n]\n' : '\n}\n']
    : [1, ',', isList ? ']' : '}'];
  let count = FIRST_ITEMS;
  for (let at = 0; at < items.length; ) {
    const some = items.slice(at, at + count);
    const text = renderJson(isList ? some : Object.fromEntries(some as [string, unknown][]), pretty);
    const inner = text.slice(at === 0 ? 0 : start, -end.length);
    at += some.length;
    const lengthLeft = Math.ceil((inner.length / some.length) * (items.length - at));
    yield { text: inner + (at === items.length ? end : between), lengthLeft };
    count = Math.min(MAX_ITEMS, Math.ceil((some.length * TARGET_CHUNK_LENGTH) / inner.length));
  }
}

/** Renders an object property by property, chunking each value. */
function* membersInParts(
  members: readonly [string, unknown][],
  pretty: boolean,
): Generator<RenderedPart, undefined> {
  const [start, between, colon, end] = pretty ? ['{\n    ', ',\n    ', ': ', '\n}\n'] : ['{', ',', ':', '}'];
  let before = start;
  let itemsLeft = members.reduce((sum, [, member]) => sum + itemsIn(member), 0);
  for (const [name, member] of members) {
    itemsLeft -= itemsIn(member);
    before += renderJson(name, false) + colon;
    for (const { lengthLeft, text } of renderInParts(member, pretty)) {
      // Only the whole text ends with a line break.
      const inner = pretty ? (lengthLeft > 0 ? text : text.slice(0, -1)).replaceAll('\n', '\n    ') : text;
      yield { text: before + inner, lengthLeft: lengthLeft + itemsLeft * ITEM_LENGTH + end.length };
      before = '';
    }
    before = between;
  }
  yield { text: end, lengthLeft: 0 };
}

/** Whether the object has few properties, at least one of which is a large collection. */
function hasFewLargeMembers(value: Readonly<Record<string, unknown>>): boolean {
  return itemsIn(value) <= MAX_ITEMS && Object.values(value).some((member) => itemsIn(member) > MAX_ITEMS);
}

function itemsIn(value: unknown): number {
  return Array.isArray(value) ? value.length : isRecord(value) ? Object.keys(value).length : 0;
}

function membersOf(value: Readonly<Record<string, unknown>>): [string, unknown][] {
  return Object.entries(value).filter(([, member]) => member !== undefined);
}

function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !('toJSON' in value);
}
