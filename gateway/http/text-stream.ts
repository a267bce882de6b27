/** Streams a long text while it is rendered. */

import { type Clock, sleep } from '../../shared/env.ts';

/** Rendering this much takes about a millisecond. */
const CHUNK_LENGTH = 128 * 1024;
/** Other requests get a turn after this many pieces, or this much text. */
const TURN = { pieces: 32, length: 4 * CHUNK_LENGTH };

const encoder = new TextEncoder();

/** Renders only what the reader asks for, so that a slow one holds no memory. */
export function textStream(pieces: Iterator<string>, clock: Clock): ReadableStream<Uint8Array> {
  let [count, length] = [0, 0];
  return new ReadableStream(
    {
      pull: async (sink) => {
        for (let text = ''; ;) {
          if (++count > TURN.pieces || length > TURN.length) {
            await sleep(clock, 0);
            [count, length] = [0, 0];
          }
          const { done, value } = pieces.next();
          if (done !== true) [text, length] = [text + value, length + value.length];
          if (done !== true && text.length < CHUNK_LENGTH) continue;
          if (text !== '') sink.enqueue(encoder.encode(text));
          return done === true ? sink.close() : undefined;
        }
      },
    },
    { highWaterMark: 0 },
  );
}

const ITEMS_PER_PIECE = 128;

/** Yields the members of a JSON array, without its brackets. @param render returns those of some items, or '' */
export function* joinedPieces<Item>(
  items: readonly Item[],
  render: (some: readonly Item[]) => string,
): Generator<string, void> {
  let separator = '';
  for (let at = 0; at < items.length; at += ITEMS_PER_PIECE) {
    const text = render(items.slice(at, at + ITEMS_PER_PIECE));
    yield text === '' ? '' : separator + text;
    if (text !== '') separator = ',';
  }
}

/** Yields a JSON array. @param parts each yield some of its members, like `joinedPieces` */
export function* arrayPieces(parts: readonly Iterable<string>[]): Generator<string, void> {
  let hasMembers = false;
  yield '[';
  for (const part of parts) {
    let separator: string = hasMembers ? ',' : '';
    for (const text of part) {
      yield text === '' ? '' : separator + text;
      if (text !== '') [hasMembers, separator] = [true, ''];
    }
  }
  yield ']';
}
