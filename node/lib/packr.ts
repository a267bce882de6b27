/**
 * msgpackr, with the same results whether or not its optional native addon is installed. Without the addon it drops a
 * leading U+FEFF from long strings, so a server would write another key than the one that was authorized.
 */

import { createRequire } from 'node:module';
import { isNativeAccelerationEnabled, type Options, Packr } from 'msgpackr';

export interface Codec {
  /** @returns a view of a larger buffer */
  pack(value: unknown): Buffer;
  unpack(bytes: Uint8Array): unknown;
}

/** Decodes 64-bit integers as numbers while they are safe, and as bigint above. The typings lack this value. */
export const AUTO_INT64: object = { int64AsType: 'auto' };

const BYTE_ORDER_MARK = Buffer.from('\uFEFF');

export function createPackr(given: Options = {}): Codec {
  const options = { useRecords: false, ...given };
  const packr = new Packr(options);
  if (isNativeAccelerationEnabled) return packr;
  let preserving: Packr | undefined;
  return {
    pack: (value) => packr.pack(value),
    unpack(bytes) {
      if (!Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(BYTE_ORDER_MARK))
        return packr.unpack(bytes);
      preserving ??= new (loadPreservingPackr())(options);
      return preserving.unpack(bytes);
    },
  };
}

/** Loads a second copy of msgpackr. It creates its `TextDecoder` while it loads, and has no option for it. */
function loadPreservingPackr(): typeof Packr {
  const original = globalThis.TextDecoder;
  globalThis.TextDecoder = original.bind(undefined, 'utf-8', { ignoreBOM: true });
  try {
    return createRequire(import.meta.url)('msgpackr/index-no-eval').Packr;
  } finally {
    globalThis.TextDecoder = original;
  }
}
