/**
 * The wire encoding of Raft messages. A batch is a CRC-32 (u32) of the remaining bytes, followed by messages:
 * each a kind (u8) and its fields in the order listed here. The connection identifies sender and receiver.
 */

import { crc32 } from 'node:zlib';
import { ByteReader, ByteWriter, FormatError } from '../bytes.ts';
import { decodePeers, encodePeers } from '../core/configuration.ts';
import { asIndex, asTerm, type LogEntry, NO_BYTES, type SnapshotMeta } from '../core/entry.ts';
import type { Append, Message, Stamp } from '../core/messages.ts';
import type { LogIndex, Term } from '../types.ts';
import { decodeEntry, encodeEntry } from '../wal/record.ts';

const MAX_PEERS_BYTES = 1024 * 1024;
const MAX_ENTRIES = 1 << 20;
const CHECKSUM_BYTES = 4;

/** A chunk of a snapshot. The chunks of a `transfer` arrive in order; the last one may be empty. */
export interface SnapshotChunk {
  readonly kind: 'snapshot-chunk';
  readonly term: Term;
  readonly transfer: number;
  readonly meta: SnapshotMeta;
  readonly size: number;
  readonly checksum: number;
  readonly offset: number;
  readonly bytes: Uint8Array;
}

/** Acknowledges the bytes written, for flow control. An `offset` of −1 aborts the transfer. */
export interface SnapshotChunkReply {
  readonly kind: 'snapshot-chunk-reply';
  readonly term: Term;
  readonly transfer: number;
  readonly offset: number;
}

/** Asks any server for a snapshot of its present state, to repair the sender's. Protocol level 6. */
export interface SnapshotRequest {
  readonly kind: 'snapshot-request';
  readonly term: Term;
}

/** The term in the messages of a repair. No leader has it, so their sender is never mistaken for one. */
export const REPAIR_TERM: Term = asTerm(0);

export type WireMessage =
  | Exclude<Message, { readonly kind: 'install-snapshot' }>
  | SnapshotChunk
  | SnapshotChunkReply
  | SnapshotRequest;

/** The codec of one field. `read` also receives the fields decoded so far. */
interface Field<T> {
  write(writer: ByteWriter, value: T): void;
  /** @throws FormatError */
  read(reader: ByteReader, before: object): T;
}

/** The field codecs of a message, excluding `kind`. */
type Layout<M> = { readonly [Name in Exclude<keyof M, 'kind'>]: Field<M[Name]> };

const natural: Field<number> = {
  write: (writer, value) => writer.number(value),
  read: (reader) => reader.integer(),
};
/** The casts are safe because `natural` validates the range. */
const term = natural as Field<Term>;
const index = natural as Field<LogIndex>;
const bool: Field<boolean> = {
  write: (writer, value) => writer.u8(Number(value)),
  read: (reader) => reader.bool(),
};
const stamp: Field<Stamp> = {
  write(writer, { round, sentAtMs }) {
    writer.number(round);
    writer.number(sentAtMs);
  },
  read: (reader) => ({ round: reader.integer(), sentAtMs: reader.number() }),
};
const entries: Field<readonly LogEntry[]> = {
  write(writer, list) {
    writer.u32(list.length);
    for (const entry of list) encodeEntry(writer, entry);
  },
  /** Entry terms must be non-decreasing, between `prevTerm` and the sender's term. */
  read(reader, before) {
    const append = before as Append;
    const count = reader.u32();
    if (count > MAX_ENTRIES) throw new FormatError(`append of ${count} entries`);
    const list: LogEntry[] = [];
    let last = append.prevTerm;
    for (let i = 1; i <= count; i++) {
      const entry = decodeEntry(reader, append.prevIndex + i);
      if (entry.term < last || entry.term > append.term)
        throw new FormatError(`entry of term ${entry.term} between ${last} and ${append.term}`);
      last = entry.term;
      list.push(entry);
    }
    return list;
  },
};
const meta: Field<SnapshotMeta> = {
  write(writer, value) {
    writer.number(value.index);
    writer.number(value.term);
    writer.number(value.configurationIndex);
    writer.bytes(encodePeers(value.peers));
  },
  read: (reader) => ({
    index: asIndex(reader.integer()),
    term: asTerm(reader.integer()),
    configurationIndex: asIndex(reader.integer()),
    peers: readPeers(reader.bytes(MAX_PEERS_BYTES)),
  }),
};
const offsetOrEnd: Field<number> = {
  write: (writer, value) => writer.number(value),
  read: (reader) => Math.max(-1, Math.trunc(reader.number())),
};
const bytes: Field<Uint8Array> = {
  write: (writer, value) => writer.bytes(value),
  read: (reader) => reader.bytes(Number.POSITIVE_INFINITY),
};

/** The kinds are numbered from 1 in this order. */
const LAYOUTS: { readonly [Kind in WireMessage['kind']]: Layout<Extract<WireMessage, { kind: Kind }>> } = {
  'vote-request': { term, isPreVote: bool, isForced: bool, lastIndex: index, lastTerm: term },
  'vote-reply': { term, isPreVote: bool, granted: bool },
  append: { term, prevIndex: index, prevTerm: term, commitIndex: index, stamp, entries },
  'append-reply': { term, accepted: bool, index, hintIndex: index, hintTerm: term, stamp },
  heartbeat: { term, commitIndex: index, stamp },
  'heartbeat-reply': { term, stamp },
  'timeout-now': { term, round: natural },
  'snapshot-chunk': {
    term,
    transfer: natural,
    meta,
    size: natural,
    checksum: natural,
    offset: natural,
    bytes,
  },
  'snapshot-chunk-reply': { term, transfer: natural, offset: offsetOrEnd },
  'read-index': { term, batch: natural },
  'read-index-reply': { term, batch: natural, index },
  'snapshot-request': { term },
};

const KINDS = Object.keys(LAYOUTS) as readonly WireMessage['kind'][];
/** A type-erased view of the table for iteration. Each codec only receives the value of its own field. */
const FIELDS = KINDS.map((kind) => Object.entries(LAYOUTS[kind]) as [string, Field<unknown>][]);

/** @returns the buffers of one batch; the payload of a lone snapshot chunk is not copied */
export function encodeMessages(messages: readonly WireMessage[]): readonly Uint8Array[] {
  const [first] = messages;
  const chunk = messages.length === 1 && first?.kind === 'snapshot-chunk' ? first : undefined;
  const writer = new ByteWriter(messages.reduce((sum, message) => sum + roughBytes(message), CHECKSUM_BYTES));
  writer.u32(0);
  for (const message of messages)
    encode(writer, chunk === undefined ? message : { ...chunk, bytes: NO_BYTES });
  if (chunk !== undefined) writer.patchU32(writer.length - 4, chunk.bytes.length);
  const checksum = crc32(writer.since(CHECKSUM_BYTES));
  writer.patchU32(0, chunk === undefined ? checksum : crc32(chunk.bytes, checksum));
  return chunk === undefined ? [writer.finish()] : [writer.finish(), chunk.bytes];
}

/**
 * @param payload one complete batch
 * @throws FormatError
 */
export function decodeMessages(payload: Uint8Array): readonly WireMessage[] {
  const reader = new ByteReader(payload);
  if (reader.u32() !== crc32(payload.subarray(CHECKSUM_BYTES)))
    throw new FormatError('checksum does not match');
  const messages: WireMessage[] = [];
  while (!reader.isAtEnd) messages.push(decode(reader));
  return messages;
}

function encode(writer: ByteWriter, message: WireMessage): void {
  const kind = KINDS.indexOf(message.kind);
  writer.u8(kind + 1);
  for (const [name, field] of FIELDS[kind] ?? []) field.write(writer, message[name as keyof WireMessage]);
}

function decode(reader: ByteReader): WireMessage {
  const number = reader.u8();
  const message: Record<string, unknown> = { kind: KINDS[number - 1] };
  const fields = FIELDS[number - 1];
  if (fields === undefined) throw new FormatError(`unknown kind of message ${number}`);
  for (const [name, field] of fields) message[name] = field.read(reader, message);
  return message as unknown as WireMessage;
}

/** Estimates an upper bound on the encoded size, so that the buffer rarely has to grow. */
function roughBytes(message: WireMessage): number {
  if (message.kind === 'append')
    return message.entries.reduce((sum, entry) => sum + entry.data.length + 13, SMALL_MESSAGE_BYTES);
  return message.kind === 'snapshot-chunk' ? 1024 : SMALL_MESSAGE_BYTES;
}

const SMALL_MESSAGE_BYTES = 80;

function readPeers(encoded: Uint8Array): SnapshotMeta['peers'] {
  try {
    return decodePeers(encoded);
  } catch (error) {
    throw new FormatError(`snapshot: ${error instanceof Error ? error.message : String(error)}`);
  }
}
