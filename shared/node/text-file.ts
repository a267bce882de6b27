/** The reader for every text file that users write or edit. */

import { readFileSync } from 'node:fs';
import { systemText } from '../formats/go-errors.ts';
import { decodeLoosely, decodeText, EncodingError } from '../formats/text-encoding.ts';

export { decodeText };

/**
 * @returns the text without a BOM and with LF line endings
 * @throws the file system's error, or EncodingError unless the file is UTF-8, or UTF-16 with a BOM
 */
export function readTextFile(path: string): string {
  return decodeText(readFileSync(path), path);
}

/** Like `readTextFile`, but allows any bytes around the ASCII blocks, where exporters write subject names. */
export function readPemFile(path: string): string {
  const bytes = readFileSync(path);
  const text = decodeLoosely(bytes);
  // The strict reader names the fault of UTF-16 without a BOM.
  return text.includes('B\0E\0G\0I\0N') ? decodeText(bytes, path) : text;
}

/** Reads a file that a flag names. @throws Error `PREFIXopen x: no such file or directory` */
export function readNamedFile(path: string, prefix = '', read = readTextFile): string {
  try {
    return read(path);
  } catch (error) {
    throw new Error(
      prefix + (error instanceof EncodingError ? error.message : `open ${path}: ${systemText(error)}`),
      { cause: error },
    );
  }
}
