/**
 * Streams a snapshot archive, a gzipped tar of the three files below. Passes the state on as it arrives and
 * verifies the checksums at the end.
 */

import { createHash } from 'node:crypto';
import { pipeline, Readable } from 'node:stream';
import { createGunzip } from 'node:zlib';
import { messageOf, refused } from '../../../shared/errors.ts';
import { TarError, type TarFile, tarFiles } from '../../lib/tar.ts';

export const META_FILE = 'meta.json';
export const STATE_FILE = 'state.bin';
export const SUMS_FILE = 'SHA256SUMS';

/** The fields of `meta.json` that are read. */
export interface ArchiveMeta {
  /** term-index-milliseconds. */
  readonly ID: string;
  /** The index of the latest change in the state. */
  readonly Index: number;
  readonly Term: number;
  /** Bytes of the state. */
  readonly Size: number;
  readonly Version: number;
}

const GZIP_HEADER_BYTES = 10;
/** `meta.json` and `SHA256SUMS` are buffered in memory. */
const MAX_TEXT_BYTES = 1024 * 1024;
/** More than a server could hold in memory. */
export const MAX_STATE_BYTES = 4 * 1024 ** 3;
/**
 * Guards against decompression bombs. Real states compress by 10 to 50 times, crafted input by up to 1,000.
 */
const MAX_RATIO = 250;
const RATIO_CHECK_MIN_BYTES = 32 * 1024 * 1024;

/**
 * @param takeState receives the state in order; an error from it aborts the read and is rethrown
 * @returns the archive's metadata, after verifying the checksums
 * @throws ConsulError 500 `failed to decompress snapshot: …`, `failed to read snapshot file: …`
 */
export async function readArchive(
  archive: AsyncIterable<Uint8Array>,
  takeState: (chunk: Uint8Array) => Promise<void>,
): Promise<ArchiveMeta> {
  let head: Buffer = Buffer.alloc(0);
  let packedBytes = 0;
  async function* seen(): AsyncGenerator<Uint8Array> {
    for await (const chunk of archive) {
      packedBytes += chunk.length;
      if (head.length < GZIP_HEADER_BYTES) head = Buffer.concat([head, chunk]);
      yield chunk;
    }
  }
  const gunzip = createGunzip();
  // An error in either stream destroys both and surfaces in the read loop.
  pipeline(Readable.from(seen(), { objectMode: false }), gunzip, () => {});
  try {
    let unpackedBytes = 0;
    return await readFiles(tarFiles(gunzip), (chunk) => {
      unpackedBytes += chunk.length;
      if (unpackedBytes > Math.max(RATIO_CHECK_MIN_BYTES, MAX_RATIO * packedBytes))
        throw refused(`failed to read snapshot file: it unpacks to more than ${MAX_RATIO} times its size`);
      return takeState(chunk);
    });
  } catch (error) {
    if (error instanceof TakeError) throw error.reason;
    const problem = headerProblem(head);
    throw problem === undefined ? unreadable(error) : refused(`failed to decompress snapshot: ${problem}`);
  } finally {
    gunzip.destroy();
  }
}

/** Wraps an error from `takeState`, to distinguish it from archive corruption. */
class TakeError extends Error {
  readonly reason: unknown;

  constructor(reason: unknown) {
    super('state refused', { cause: reason });
    this.reason = reason;
  }
}

function headerProblem(head: Buffer): string | undefined {
  if (head.length === 0) return 'EOF';
  if (head.length < GZIP_HEADER_BYTES) return 'unexpected EOF';
  return head.readUIntBE(0, 3) === 0x1f8b08 ? undefined : 'gzip: invalid header';
}

async function readFiles(
  entries: AsyncIterable<TarFile>,
  takeState: (chunk: Uint8Array) => Promise<void>,
): Promise<ArchiveMeta> {
  const sums = new Map<string, string>();
  let meta: ArchiveMeta | undefined;
  let stateSize = 0;
  let listed = '';
  for await (const entry of entries) {
    if (sums.has(entry.name)) throw new Error(`file ${JSON.stringify(entry.name)} appears twice`);
    switch (entry.name) {
      case META_FILE: {
        const text = await wholeText(entry);
        sums.set(META_FILE, sha256(text));
        meta = parseMeta(text.toString());
        break;
      }
      case STATE_FILE:
        stateSize = entry.size;
        sums.set(STATE_FILE, await takeAll(entry, takeState));
        break;
      case SUMS_FILE:
        listed = (await wholeText(entry)).toString();
        break;
      default:
        throw new Error(`unexpected file ${JSON.stringify(entry.name)} in snapshot`);
    }
  }
  checkSums(listed, sums);
  if (meta === undefined || meta.Size !== stateSize)
    throw new Error('failed checking integrity of snapshot: size does not match its metadata');
  return meta;
}

async function takeAll(entry: TarFile, takeState: (chunk: Uint8Array) => Promise<void>): Promise<string> {
  if (entry.size > MAX_STATE_BYTES) throw new Error(`file ${JSON.stringify(entry.name)} is too large`);
  const hash = createHash('sha256');
  for await (const chunk of entry.content) {
    hash.update(chunk);
    try {
      await takeState(chunk);
    } catch (error) {
      throw new TakeError(error);
    }
  }
  return hash.digest('hex');
}

async function wholeText(entry: TarFile): Promise<Buffer> {
  if (entry.size > MAX_TEXT_BYTES) throw new Error(`file ${JSON.stringify(entry.name)} is too large`);
  const chunks: Uint8Array[] = [];
  for await (const chunk of entry.content) chunks.push(chunk);
  return Buffer.concat(chunks);
}

function parseMeta(text: string): ArchiveMeta {
  let parsed: unknown;
  try {
    parsed = JSON.parse(text);
  } catch (error) {
    throw new Error(`failed to read snapshot metadata: ${messageOf(error)}`);
  }
  const fields = typeof parsed === 'object' && parsed !== null ? (parsed as Record<string, unknown>) : {};
  const { ID, Index, Size, Term, Version = 0 } = fields;
  const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0;
  if (typeof ID !== 'string' || !isCount(Index) || !isCount(Term) || !isCount(Size) || !isCount(Version))
    throw new Error('failed to read snapshot metadata: fields are missing');
  return { ID, Index, Term, Size, Version };
}

/** Requires that the listed and actual files and digests match. Uses Consul's error messages. */
function checkSums(listed: string, sums: ReadonlyMap<string, string>): void {
  const fail = (what: string): never => {
    throw new Error(`failed checking integrity of snapshot: ${what}`);
  };
  const seen = new Set<string>();
  for (const line of listed.split('\n').filter((text) => text !== '')) {
    const [, sum, name] = /^([0-9a-f]{64}) {2}(\S+)$/.exec(line) ?? [];
    if (sum === undefined || name === undefined) fail('input does not match format');
    else if (!sums.has(name)) fail(`list missing hash for ${JSON.stringify(name)}`);
    else if (sums.get(name) !== sum) fail(`hash check failed for ${JSON.stringify(name)}`);
    else seen.add(name);
  }
  for (const name of [META_FILE, STATE_FILE]) {
    if (!seen.has(name)) fail(`file missing for ${JSON.stringify(name)}`);
  }
}

/** Formats a read error as Consul does. */
function unreadable(error: unknown): Error {
  const damage = damageText(error);
  const reason = damage === undefined ? messageOf(error) : `failed reading snapshot: ${damage}`;
  return refused(`failed to read snapshot file: ${reason}`);
}

/** Returns undefined unless this is a gzip or tar error. */
function damageText(error: unknown): string | undefined {
  if (error instanceof TarError) return error.message;
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  if (code === 'Z_BUF_ERROR') return 'unexpected EOF';
  if (code !== 'Z_DATA_ERROR') return undefined;
  const text = messageOf(error);
  return text === 'incorrect data check' ? 'gzip: invalid checksum' : `flate: corrupt input (${text})`;
}

function sha256(bytes: Uint8Array): string {
  return createHash('sha256').update(bytes).digest('hex');
}
