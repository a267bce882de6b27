/** Buffers a response body, for tests. */

import { buffer } from 'node:stream/consumers';
import { type JsonBody, piecesOf } from '../chunked-body.ts';

export function wholeText(text: JsonBody): Promise<Buffer> {
  return buffer(piecesOf(text));
}
