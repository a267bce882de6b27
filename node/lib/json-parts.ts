/** Renders large JSON values in chunks. */

import { encodedSize } from '../../shared/collections/value-size.ts';
import { renderJson } from '../../shared/formats/json.ts';
import { LazyList, materialize } from './lazy-list.ts';

/** The size of a chunk's items, by `encodedSize`. Only a single text makes a chunk much larger. */
const CHUNK_SIZE = 24 << 10;
/** How many items of a lazy list are built at once, at most. */
const MAX_SLICE_ITEMS = 32;

export interface RenderedPart {
  readonly text: string;
  /** The estimated remaining length. 0 marks the last chunk. */
  readonly lengthLeft: number;
}

type Parts = Generator<RenderedPart, undefined>;

/** Yields chunks that concatenate to the output of `renderJson`. */
export function* renderInParts(value: unknown, pretty: boolean): Parts {
  const isEmpty = value instanceof LazyList && value.length === 0;
  if (!isEmpty && (value instanceof LazyList || isLarge(value))) yield* itemsInParts(value as object, pretty);
  else yield { text: renderJson(materialize(value), pretty), lengthLeft: 0 };
}

/** A string counts as at most half a chunk. Strings are never split, so chunking around a single long one only copies it. */
function isLarge(value: unknown): boolean {
  const isContainer = typeof value === 'object' && value !== null && !('toJSON' in value);
  return isContainer && encodedSize(value, CHUNK_SIZE, CHUNK_SIZE / 2) > CHUNK_SIZE;
}

/** Renders small items together, and a large one in parts of its own. @param container is not empty */
function* itemsInParts(container: object, pretty: boolean): Parts {
  const isList = Array.isArray(container) || container instanceof LazyList;
  const items = isList ? container : Object.entries(container).filter(([, member]) => member !== undefined);
  const [open, close] = isList ? '[]' : '{}';
  // The delimiters around and between items, including line breaks in pretty mode.
  const [start, between, end] = pretty ? [`${open}\n`, ',\n', `\n${close}\n`] : [`${open}`, ',', `${close}`];
  let [done, length] = [0, 0];
  const part = (text: string, count: number, ownLeft = 0): RenderedPart => {
    const before = length === 0 ? start : '';
    [done, length] = [done + count, length + text.length];
    const after = count === 0 ? '' : done === items.length ? end : between;
    const othersLeft = Math.ceil((length / Math.max(1, done)) * (items.length - Math.max(1, done)));
    return { text: before + text + after, lengthLeft: ownLeft + othersLeft };
  };
  const together = (some: readonly unknown[]): RenderedPart => {
    const text = renderJson(isList ? some : Object.fromEntries(some as [string, unknown][]), pretty);
    return part(text.slice(start.length, -end.length), some.length);
  };
  let [group, groupSize]: [unknown[], number] = [[], 0];
  const sizeAt = items instanceof LazyList ? items.sizeAt : undefined;
  for (let at = 0; at < items.length;)
    for (const item of items.slice(at, at + MAX_SLICE_ITEMS)) {
      const size = sizeAt?.(at) ?? encodedSize(item, CHUNK_SIZE);
      at++;
      if (group.length > 0 && groupSize + size > CHUNK_SIZE) {
        yield together(group);
        [group, groupSize] = [[], 0];
      }
      const member = isList ? item : (item as [string, unknown])[1];
      if (size <= CHUNK_SIZE || !isLarge(member)) {
        group.push(item);
        groupSize += size;
        continue;
      }
      const name = isList ? undefined : (item as [string, unknown])[0];
      let before =
        (pretty ? '    ' : '') + (name === undefined ? '' : renderJson(name, false) + (pretty ? ': ' : ':'));
      for (const { lengthLeft, text } of itemsInParts(member as object, pretty)) {
        // Only the whole text ends with a line break.
        const inner = pretty ? (lengthLeft > 0 ? text : text.slice(0, -1)).replaceAll('\n', '\n    ') : text;
        yield part(before + inner, lengthLeft > 0 ? 0 : 1, lengthLeft);
        before = '';
      }
    }
  if (group.length > 0) yield together(group);
}
