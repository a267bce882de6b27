/** Decodes text as editors and shells save it: UTF-8 or UTF-16, with or without a BOM, with any line ending. */

/** The bytes are not text in a supported encoding. The message names the file and line. */
export class EncodingError extends Error {
  override readonly name = 'EncodingError';
}

/**
 * @param fileName used in error messages only
 * @returns the text without a BOM and with LF line endings
 * @throws EncodingError for any other encoding, since legacy code pages cannot be told apart reliably
 */
export function decodeText(bytes: Uint8Array, fileName: string): string {
  const encoding = encodingOf(bytes);
  const refuse = (before: string, problem: string) =>
    new EncodingError(
      `${fileName}:${normalized(before).split('\n').length}: ${problem}; save the file as UTF-8`,
    );
  const text = decodeStrictly(bytes, encoding, false);
  if (text === undefined) throw refuse(validPrefix(bytes, encoding), `invalid ${encoding}`);
  const nulAt = text.indexOf('\0');
  if (nulAt !== -1) throw refuse(text.slice(0, nulAt), 'NUL character, as in UTF-32 or binary data');
  return normalized(text);
}

/** Without a BOM, UTF-16 shows in the zero byte of the first character, which is ASCII in all our formats. */
function encodingOf([first, second]: Uint8Array): string {
  if ((first === 0xff && second === 0xfe) || second === 0) return 'UTF-16LE';
  if ((first === 0xfe && second === 0xff) || first === 0) return 'UTF-16BE';
  return 'UTF-8';
}

function decodeStrictly(bytes: Uint8Array, encoding: string, isPrefix: boolean): string | undefined {
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes, { stream: isPrefix });
  } catch {
    // The decoder's error has no position; the caller reports a better one.
    return undefined;
  }
}

/** Finds the text before the first invalid sequence by binary search. */
function validPrefix(bytes: Uint8Array, encoding: string): string {
  let text = '';
  for (let valid = 0, invalid = bytes.length; invalid - valid > 1; ) {
    const middle = (valid + invalid) >>> 1;
    const decoded = decodeStrictly(bytes.subarray(0, middle), encoding, true);
    if (decoded === undefined) invalid = middle;
    else [valid, text] = [middle, decoded];
  }
  return text;
}

function normalized(text: string): string {
  return text.replace(/^\uFEFF+/, '').replace(/\r\n?/g, '\n');
}
