/** Buffers a response body, for tests. */

import { buffer } from 'node:stream/consumers';
import { chunksOf, type JsonBody } from '../chunked-body.ts';

export function wholeText(text: JsonBody): Promise<Buffer> {
  return buffer(chunksOf(text));
}
