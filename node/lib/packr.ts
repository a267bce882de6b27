/**
 * msgpackr, with the same results whether or not its optional native addon is installed. Without the addon it drops a
 * leading U+FEFF from long strings, so a server would write another key than the one that was authorized.
 */

import { isNativeAccelerationEnabled, type Options, Packr } from 'msgpackr';

export interface Codec {
  /** @returns a view of a larger buffer */
  pack(value: unknown): Buffer;
  unpack(bytes: Uint8Array): unknown;
}

/** Decodes 64-bit integers as numbers while they are safe, and as bigint above. The typings lack this value. */
export const AUTO_INT64: object = { int64AsType: 'auto' };

const BYTE_ORDER_MARK = Buffer.from('\uFEFF');
const preservingDecoder = new TextDecoder('utf-8', { ignoreBOM: true });

export function createPackr(given: Options = {}): Codec {
  const options = { useRecords: false, ...given };
  const packr = new Packr(options);
  if (isNativeAccelerationEnabled) return packr;
  return {
    pack: (value) => packr.pack(value),
    unpack: (bytes) =>
      Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(BYTE_ORDER_MARK)
        ? unpackPreserving(packr, bytes)
        : packr.unpack(bytes),
  };
}

/**
 * Replaces the method of msgpackr's private `TextDecoder` for one synchronous call. Loading a second copy of the library is
 * not an option, because the single executable has no `node_modules`.
 */
function unpackPreserving(packr: Packr, bytes: Uint8Array): unknown {
  const { decode } = TextDecoder.prototype;
  TextDecoder.prototype.decode = decode.bind(preservingDecoder);
  try {
    return packr.unpack(bytes);
  } finally {
    TextDecoder.prototype.decode = decode;
  }
}
