/** Turns the bytes of a file into text. A byte order mark (BOM) selects UTF-8 or UTF-16, and nothing is guessed. */

import { getBOMEncoding } from '@exodus/bytes/encoding-lite.js';

/** The bytes are not text in their encoding. The message names the file, the line and the remedy. */
export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

export interface DecodeOptions {
  /** The WHATWG label for bytes without a BOM. Default: UTF-8. */
  readonly encoding?: string;
  /** Ends an error message. It says how to choose `encoding`, where a user can. */
  readonly remedy?: string;
}

/** These accept any bytes, and so would garble UTF-8 without an error. */
const SINGLE_BYTE = /^(?:windows|iso-8859|koi8|ibm|macintosh|x-mac)/;

/**
 * @param fileName used in error messages only
 * @returns the text without a BOM and with LF line endings
 * @throws EncodingError
 */
export function decodeText(bytes: Uint8Array, fileName: string, options: DecodeOptions = {}): string {
  return normalized(decodeExactly(bytes, fileName, options));
}

/** Like `decodeText`, but keeps the line endings. */
export function decodeExactly(bytes: Uint8Array, fileName: string, options: DecodeOptions = {}): string {
  const { encoding = 'utf-8', remedy = 'save the file as UTF-8' } = options;
  const decoder = new TextDecoder(getBOMEncoding(bytes) ?? encoding, { fatal: true });
  const label = decoder.encoding.toUpperCase();
  const refusal = (problem: string, found: RegExp, shownAs = decoder.encoding) => {
    const [before = ''] = decodeLoosely(bytes, shownAs).split(found, 1);
    return new EncodingError(`${fileName}:${before.split('\n').length}: ${problem}; ${remedy}`);
  };
  let text: string;
  try {
    // Without `stream`, some Node.js releases decode Windows-1252 as ISO-8859-1.
    text = decoder.decode(bytes, { stream: true }) + decoder.decode();
  } catch {
    // The decoder's error has no position, so this names the first replacement character.
    throw refusal(`invalid ${label}`, /\uFFFD/);
  }
  if (text.includes('\0'))
    throw refusal('NUL character, as in UTF-16 without a byte order mark or binary data', /\0/);
  if (SINGLE_BYTE.test(decoder.encoding) && isUtf8BeyondAscii(bytes))
    throw refusal(`the text is UTF-8, not ${label}`, /\P{ASCII}/u, 'utf-8');
  return text;
}

/** Like `decodeText`, but invalid bytes become U+FFFD. For files of which only ASCII parts are used. */
export function decodeLoosely(bytes: Uint8Array, encoding = 'utf-8'): string {
  return normalized(new TextDecoder(getBOMEncoding(bytes) ?? encoding).decode(bytes));
}

function isUtf8BeyondAscii(bytes: Uint8Array): boolean {
  const text = decodeLoosely(bytes);
  return /\P{ASCII}/u.test(text) && !text.includes('\uFFFD');
}

function normalized(text: string): string {
  return text.replace(/^\uFEFF+/, '').replace(/\r\n?/g, '\n');
}
