/**
 * msgpackr, limited to the types that we write, and without its two changes to users' text. It renames the map key `__proto__`.
 * Without its optional native addon it also drops a leading U+FEFF from long strings, so a server would write another key than
 * the one that was authorized.
 */

import { isNativeAccelerationEnabled, type Options, Packr, RESET_BUFFER_MODE } from 'msgpackr';
import { objectOf } from '../../shared/collections/sparse-object.ts';
import { surveyMsgpack } from './msgpack-survey.ts';

export interface Codec {
  /** @returns a view of a larger buffer */
  pack(value: unknown): Buffer;
  /** Allocates nothing. @returns bytes that the next call of any codec overwrites */
  packBriefly(value: unknown): Buffer;
  /**
   * @param keepsProtoKey false decodes `__proto__` as `__proto_`, as servers below protocol level 5 do
   * @throws Error if the bytes are malformed, or have an extension type that `pack` does not write
   */
  unpack(bytes: Uint8Array, keepsProtoKey?: boolean): unknown;
}

/** Decodes 64-bit integers as numbers while they are safe, and as bigint above. The typings lack this value. */
export const AUTO_INT64: object = { int64AsType: 'auto' };

/** As a MessagePack string of nine bytes. */
const PROTO_KEY = Buffer.from('\xa9__proto__', 'latin1');
const BYTE_ORDER_MARK = Buffer.from('\uFEFF');
const preservingDecoder = new TextDecoder('utf-8', { ignoreBOM: true });
/** Each can take 12 kB in an ordinary object. */
const MAX_DENSE_KEYS = 16;
/** A message may be a view of a buffer of this size, or of this multiple of its own. */
const MAX_VIEWED = { bytes: 256 * 1024, factor: 16 };

export function createPackr(given: Options = {}): Codec {
  // `toJSON` can be a key of users' metadata.
  const options = { ...given, useRecords: false, structuredClone: false, moreTypes: false, useToJSON: false };
  const packr = new Packr(options);
  const withMaps = new Packr({ ...options, mapsAsObjects: false });
  return {
    pack: (value) => withoutExcess(packr.pack(value)),
    packBriefly: (value) => packr.pack(value, RESET_BUFFER_MODE),
    unpack(bytes, keepsProtoKey = true) {
      const { foreignExtension, indexKeys } = surveyMsgpack(bytes);
      if (foreignExtension !== undefined)
        throw new Error(`unsupported MessagePack extension ${foreignExtension}`);
      return indexKeys > MAX_DENSE_KEYS || (keepsProtoKey && includes(bytes, PROTO_KEY))
        ? withObjects(unpack(withMaps, bytes), keepsProtoKey)
        : unpack(packr, bytes);
    },
  };
}

/** msgpackr's buffers never shrink after a large message, and a blocking query keeps its request for minutes. */
function withoutExcess(view: Buffer): Buffer {
  const maxBytes = Math.max(MAX_VIEWED.bytes, MAX_VIEWED.factor * view.length);
  return view.buffer.byteLength > maxBytes ? Buffer.from(view) : view;
}

function unpack(packr: Packr, bytes: Uint8Array): unknown {
  const dropsMark = !isNativeAccelerationEnabled && includes(bytes, BYTE_ORDER_MARK);
  return dropsMark ? unpackPreserving(packr, bytes) : packr.unpack(bytes);
}

function includes(bytes: Uint8Array, part: Buffer): boolean {
  const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return buffer.includes(part);
}

function withObjects(value: unknown, keepsProtoKey: boolean): unknown {
  if (Array.isArray(value)) return value.map((item) => withObjects(item, keepsProtoKey));
  if (!(value instanceof Map)) return value;
  const entries = [...value].map(([key, item]): [string, unknown] => {
    // As in msgpackr's own objects. Converting nested lists to text would take quadratic time.
    if (typeof key === 'object' && key !== null)
      throw new Error('a MessagePack map has a key that is no scalar');
    return [
      key === '__proto__' && !keepsProtoKey ? '__proto_' : String(key),
      withObjects(item, keepsProtoKey),
    ];
  });
  return objectOf(entries);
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
