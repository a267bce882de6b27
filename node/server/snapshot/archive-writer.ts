/** Writes the state as a snapshot archive for users. */

import { createHash } from 'node:crypto';
import { createGzip, type Gzip } from 'node:zlib';
import { tarStream } from '../../lib/tar.ts';
import type { RaftPeer } from '../../raft/types.ts';
import { packValue } from '../../rpc/messages.ts';
import { type ArchiveMeta, META_FILE, STATE_FILE, SUMS_FILE } from './archive-reader.ts';

/** A point-in-time state that serializes to the same bytes on every pass. */
export interface ArchiveSource {
  /** Starts a pass over the state. Each chunk is valid until the next is requested. */
  chunks(): AsyncIterable<Uint8Array>;
  release(): void;
  readonly index: number;
  readonly term: number;
  readonly peers: readonly RaftPeer[];
  readonly configurationIndex: number;
  /** Wall clock. */
  readonly timeMs: number;
}

/** Favors speed, since the state is mostly small values that compress well anyway. */
const GZIP_OPTIONS = { level: 1 };

/**
 * Streams the archive. Tar needs a file's size before its content, so the state is serialized twice, which
 * costs time but no memory or disk space.
 */
export async function* writeArchive(source: ArchiveSource): AsyncGenerator<Uint8Array> {
  try {
    const gzip = createGzip(GZIP_OPTIONS);
    // An error destroys the stream and surfaces in the iteration below.
    packAll(source, gzip).catch((error: unknown) => gzip.destroy(toError(error)));
    yield* gzip;
  } finally {
    source.release();
  }
}

/** Waits for each write, because the next chunk may reuse the buffer. */
async function packAll(source: ArchiveSource, gzip: Gzip): Promise<void> {
  for await (const chunk of filesOf(source))
    await new Promise<void>((resolve, reject) => {
      gzip.write(chunk, (error) => (error ? reject(error) : resolve()));
    });
  gzip.end();
}

function toError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}

async function* filesOf(source: ArchiveSource): AsyncGenerator<Uint8Array> {
  const stateHash = createHash('sha256');
  let size = 0;
  for await (const chunk of source.chunks()) {
    stateHash.update(chunk);
    size += chunk.length;
    await nextTurn();
  }
  const meta = Buffer.from(`${JSON.stringify(metaOf(source, size))}\n`);
  const metaSum = createHash('sha256').update(meta).digest('hex');
  const sums = Buffer.from(`${metaSum}  ${META_FILE}\n${stateHash.digest('hex')}  ${STATE_FILE}\n`);
  const files = [
    { name: META_FILE, size: meta.length, content: [meta] },
    { name: STATE_FILE, size, content: source.chunks() },
    { name: SUMS_FILE, size: sums.length, content: [sums] },
  ];
  yield* tarStream(files, source.timeMs);
}

/** Consul's fields, so that its tools can show them. */
function metaOf(source: ArchiveSource, size: number): ArchiveMeta & Record<string, unknown> {
  const { configurationIndex, index, peers, term, timeMs } = source;
  return {
    Version: 1,
    ID: `${term}-${index}-${timeMs}`,
    Index: index,
    Term: term,
    Peers: packValue(peers.map((peer) => peer.address)).toString('base64'),
    Configuration: {
      Servers: peers.map((peer) => ({ Suffrage: peer.isVoter ? 0 : 1, ID: peer.id, Address: peer.address })),
    },
    ConfigurationIndex: configurationIndex,
    Size: size,
  };
}

/** Serialization is synchronous, so yield to the event loop between chunks. */
function nextTurn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
