/** Buffers a response body, for tests. */

import { buffer } from 'node:stream/consumers';
import { piecesOf, type Text } from './long-text.ts';

export function wholeText(text: Text): Promise<Buffer> {
  return buffer(piecesOf(text));
}
