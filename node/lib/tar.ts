/** A streaming reader and writer for regular files in tar archives (POSIX ustar). */

export interface TarFile {
  /** At most 100 bytes. */
  readonly name: string;
  /** Bytes. */
  readonly size: number;
  /** A reader must consume it completely before requesting the next file. */
  readonly content: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** A malformed or truncated archive. The message matches Go's. */
export class TarError extends Error {
  override readonly name = 'TarError';
}

const BLOCK_BYTES = 512;
/** Limits data after the end marker. Writers pad the last record, which is 10 KiB by default. */
const MAX_TRAILING_BYTES = 1024 * 1024;
/**
 * The largest size that fits in eleven octal digits. Larger sizes use GNU's encoding: the top bit set, then a
 * big-endian number.
 */
const LARGEST_OCTAL_SIZE = 8 ** 11 - 1;
const SIZE_AT = 124;
const CHECKSUM_AT = 148;
const TYPE_AT = 156;

/**
 * Yields content chunks without copying. Consume each before requesting the next, because they may share a
 * buffer.
 *
 * @param timeMs the modification time of all files, in Unix milliseconds
 */
export async function* tarStream(files: Iterable<TarFile>, timeMs: number): AsyncGenerator<Uint8Array> {
  for (const { content, name, size } of files) {
    yield headerOf(name, size, timeMs);
    yield* content;
    if (size % BLOCK_BYTES !== 0) yield new Uint8Array(paddingBytes(size));
  }
  yield new Uint8Array(2 * BLOCK_BYTES);
}

function headerOf(name: string, size: number, timeMs: number): Uint8Array {
  const header = new Uint8Array(BLOCK_BYTES);
  const put = (at: number, text: string) => header.set(new TextEncoder().encode(text), at);
  const octal = (at: number, digits: number, value: number) =>
    put(at, value.toString(8).padStart(digits, '0'));
  put(0, name);
  if (header[100] !== 0) throw new Error(`name too long for an archive: ${name}`);
  // Mode, owner, group.
  octal(100, 7, 0o600);
  octal(108, 7, 0);
  octal(116, 7, 0);
  if (size <= LARGEST_OCTAL_SIZE) octal(SIZE_AT, 11, size);
  else {
    new DataView(header.buffer).setBigUint64(SIZE_AT + 4, BigInt(size));
    header[SIZE_AT] = 0x80;
  }
  octal(136, 11, Math.floor(timeMs / 1000));
  put(TYPE_AT, '0');
  put(257, 'ustar\0' + '00');
  octal(CHECKSUM_AT, 6, checksumOf(header));
  put(CHECKSUM_AT + 7, ' ');
  return header;
}

/** The sum of all header bytes, counting the checksum field as spaces. */
function checksumOf(header: Uint8Array): number {
  return header.reduce((sum, byte, at) => sum + (at >= CHECKSUM_AT && at < CHECKSUM_AT + 8 ? 0x20 : byte), 0);
}

function paddingBytes(size: number): number {
  return (BLOCK_BYTES - (size % BLOCK_BYTES)) % BLOCK_BYTES;
}

/**
 * The regular files of a stream, one after the other. What follows the end mark is read and dropped.
 *
 * @throws TarError `unexpected EOF`, `archive/tar: invalid tar header`, and when too much follows the end
 */
export async function* tarFiles(source: AsyncIterable<Uint8Array>): AsyncGenerator<TarFile> {
  const chunks = source[Symbol.asyncIterator]();
  /** Bytes received but not yet consumed. */
  let held: Uint8Array = new Uint8Array(0);

  /** @returns false at the end of the source */
  async function hasMore(): Promise<boolean> {
    while (held.length === 0) {
      const next = await chunks.next();
      if (next.done === true) return false;
      held = next.value;
    }
    return true;
  }

  async function* take(length: number): AsyncGenerator<Uint8Array> {
    for (let left = length; left > 0;) {
      if (!(await hasMore())) throw new TarError('unexpected EOF');
      const part = held.subarray(0, left);
      held = held.subarray(part.length);
      left -= part.length;
      yield part;
    }
  }

  while (await hasMore()) {
    const header = new Uint8Array(BLOCK_BYTES);
    let length = 0;
    for await (const part of take(BLOCK_BYTES)) {
      header.set(part, length);
      length += part.length;
    }
    if (header.every((byte) => byte === 0)) break;
    const { name, size } = parseHeader(header);
    yield { name, size, content: take(size) };
    for await (const _ of take(paddingBytes(size)));
  }
  // Drain the source, so that a trailing checksum such as gzip's is verified.
  for (let dropped = 0; await hasMore(); held = new Uint8Array(0)) {
    dropped += held.length;
    if (dropped > MAX_TRAILING_BYTES) throw new TarError('archive/tar: data after the end of the archive');
  }
}

function parseHeader(header: Uint8Array): Pick<TarFile, 'name' | 'size'> {
  const text = (at: number, length: number) =>
    new TextDecoder()
      .decode(header.subarray(at, at + length))
      .replace(/\0.*$/s, '')
      .trim();
  const isBinary = ((header[SIZE_AT] ?? 0) & 0x80) !== 0;
  const size = isBinary
    ? Number(new DataView(header.buffer).getBigUint64(SIZE_AT + 4))
    : Number.parseInt(text(SIZE_AT, 12), 8);
  const isChecksumValid = Number.parseInt(text(CHECKSUM_AT, 8), 8) === checksumOf(header);
  // Links and folders have other types.
  if (!isChecksumValid || !Number.isSafeInteger(size) || size < 0 || !['0', ''].includes(text(TYPE_AT, 1)))
    throw new TarError('archive/tar: invalid tar header');
  return { name: text(0, 100), size };
}
