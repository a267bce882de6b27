/** Buffers a response body, for tests. */

import { buffer } from 'node:stream/consumers';
import { type JsonBody, piecesOf } from './long-text.ts';

export function wholeText(text: JsonBody): Promise<Buffer> {
  return buffer(piecesOf(text));
}
