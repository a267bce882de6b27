/** The format of a file in a gateway's `-state-dir`: the SHA-256 of the rest, the expiry as a double, and the value. */

import { hash } from 'node:crypto';

const DIGEST_BYTES = 32;
const HEAD_BYTES = DIGEST_BYTES + 8;

export interface StateEntry {
  readonly value: Uint8Array;
  /** Unix time. */
  readonly expiresMs: number;
}

export function encodeStateFile({ expiresMs, value }: StateEntry): Buffer {
  const content = Buffer.concat([Buffer.alloc(HEAD_BYTES), value]);
  content.writeDoubleBE(expiresMs, DIGEST_BYTES);
  digestOf(content).copy(content);
  return content;
}

/** @returns undefined if the file is damaged */
export function decodeStateFile(content: Buffer): StateEntry | undefined {
  if (content.length < HEAD_BYTES || !digestOf(content).equals(content.subarray(0, DIGEST_BYTES)))
    return undefined;
  return { value: content.subarray(HEAD_BYTES), expiresMs: content.readDoubleBE(DIGEST_BYTES) };
}

function digestOf(content: Buffer): Buffer {
  return hash('sha256', content.subarray(DIGEST_BYTES), 'buffer');
}
