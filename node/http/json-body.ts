/** Decodes JSON request bodies, including files that were sent as saved: with a BOM, in UTF-16 or with comments. */

import { isUtf8 } from 'node:buffer';
import { GoJsonError } from '../../shared/formats/go-json-parse.ts';
import { withoutComments } from '../../shared/formats/json-file.ts';
import { decodeText, EncodingError } from '../../shared/formats/text-encoding.ts';
import type { Schema } from '../../shared/model/schema.ts';
import { readJson } from '../lib/go-json.ts';

const JOINED_LINES_HINT =
  'a comment runs to the end of the body. curl --data @FILE removes line breaks; use --data-binary @FILE';

/** @throws GoJsonError */
export function readJsonBody<T>(body: Uint8Array, shape: Schema<T>): T {
  try {
    // Plain JSON, which every client library sends, is not copied or scanned again.
    if (isUtf8(body)) return readJson(body, shape);
  } catch (error) {
    if (!(error instanceof GoJsonError && error.message.startsWith('invalid character'))) throw error;
  }
  return readSavedFile(body, shape);
}

function readSavedFile<T>(body: Uint8Array, shape: Schema<T>): T {
  let isCommentedLine = false;
  try {
    const text = decodeText(body, 'body');
    const json = withoutComments(text);
    isCommentedLine = json !== text && !text.includes('\n');
    return readJson(Buffer.from(json), shape);
  } catch (error) {
    if (error instanceof EncodingError) throw new GoJsonError(error.message);
    if (isCommentedLine && error instanceof GoJsonError && error.message.endsWith('EOF'))
      throw new GoJsonError(`${error.message}: ${JOINED_LINES_HINT}`);
    throw error;
  }
}
