/** Examines MessagePack without decoding it, so that the decoder sees only input that costs in proportion to its size. */

export interface Survey {
  /** Map keys count too. */
  readonly values: number;
  /** The map keys that may be array indexes from 100 to 1999; see `sparseObject`. */
  readonly indexKeys: number;
  /** The first extension type that no release writes. The survey ends there. */
  readonly foreignExtension: number | undefined;
}

/**
 * The only extension types that msgpackr writes with our options. The others include references, records and bundled strings,
 * which let a few bytes stand for a large value. No option turns those off.
 */
const [UNDEFINED, TIMESTAMP] = [0x00, 0xff];

/** The bytes that follow each type code from 0xc0 on. A negative value −n means an n-byte length or count. */
const FOLLOWING = [
  0, 0, 0, 0, -1, -2, -4, -1, -2, -4, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 16, -1, -2, -4, -2, -4, -2,
  -4,
] as const;

/**
 * Malformed input is surveyed as far as it goes, and left for the decoder to refuse.
 *
 * @param maxValues the survey ends at the first value beyond it
 */
export function surveyMsgpack(bytes: Uint8Array, maxValues = Number.POSITIVE_INFINITY): Survey {
  let values = 0;
  let indexKeys = 0;
  /** The items that the current container still lacks: positive in a list, negative in a map. */
  let left = 0;
  const outer: number[] = [];
  for (let at = 0; at < bytes.length && values <= maxValues; values++) {
    if (left === 0) left = outer.pop() ?? 1;
    const isKey = left < 0 && left % 2 === 0;
    left += left < 0 ? 1 : -1;

    const code = bytes[at++] as number;
    let size = code < 0x80 || code >= 0xe0 ? 0 : code < 0xa0 ? code & 0x0f : code < 0xc0 ? code & 0x1f : 0;
    if (code >= 0xc0 && code < 0xe0) {
      const following = FOLLOWING[code - 0xc0] as number;
      if (following >= 0) size = following;
      else for (let i = following; i < 0; i++) size = size * 256 + (bytes[at++] ?? 0);
    }

    if ((code >= 0xa0 && code < 0xc0) || (code >= 0xd9 && code <= 0xdb)) {
      if (isKey && isCostlyIndex(bytes, at, size)) indexKeys++;
      at += size;
      continue;
    }
    if (isKey) indexKeys++;
    if ((code >= 0x80 && code < 0xa0) || (code >= 0xdc && code <= 0xdf)) {
      if (left !== 0) outer.push(left);
      left = code < 0x90 || code >= 0xde ? -2 * size : size;
    } else if ((code >= 0xc7 && code <= 0xc9) || (code >= 0xd4 && code <= 0xd8)) {
      const type = bytes[at] ?? UNDEFINED;
      if (type !== UNDEFINED && type !== TIMESTAMP) return { values, indexKeys, foreignExtension: type };
      at += 1 + size;
    } else at += size;
  }
  return { values, indexKeys, foreignExtension: undefined };
}

/** V8 keeps a higher index in a hash table, unless a lower one has already grown the object's array. */
function isCostlyIndex(bytes: Uint8Array, at: number, size: number): boolean {
  if (size !== 3 && !(size === 4 && bytes[at] === 0x31)) return false;
  for (let i = at; i < at + size; i++) if (!isDigit(bytes[i] ?? 0)) return false;
  return true;
}

const isDigit = (byte: number): boolean => byte >= 0x30 && byte <= 0x39;
