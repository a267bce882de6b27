/**
 * Reads a HashiCorp Consul snapshot archive. Its state is a msgpack header followed by records, each a type
 * byte and a msgpack object. The encoding does not distinguish strings from bytes.
 */

import { open } from 'node:fs/promises';
import { DecodeError, EndOfInput, MsgpackReader } from '../../gossip/codec/msgpack-reader.ts';
import { readArchive } from '../../server/snapshot/archive-reader.ts';

/** The record types that are decoded. */
const RECORDS = {
  0: 'registration',
  2: 'key',
  7: 'query',
  9: 'autopilot',
  12: 'intention',
  17: 'token',
  19: 'policy',
  22: 'config-entry',
  23: 'role',
  25: 'binding-rule',
  27: 'auth-method',
  30: 'federation-state',
  35: 'peering',
} as const;
/** An `unreadable` record stands for one that was skipped, and has its `Name` and the `Reason`. */
export type ConsulRecordKind = (typeof RECORDS)[keyof typeof RECORDS] | 'unreadable';

/** Types that each cluster derives or keeps for itself: sessions, indexes, coordinates, certificates and the like. */
const CLUSTER_LOCAL: ReadonlySet<number> = new Set([
  3, 5, 6, 11, 13, 14, 15, 16, 21, 29, 31, 32, 33, 34, 38, 40,
]);

const isImportable = (type: number): type is keyof typeof RECORDS => Object.hasOwn(RECORDS, type);

/**
 * Reads the file in one pass.
 *
 * @param onRecord receives each record in file order, with Consul's field names
 * @throws the errors of `readArchive`, a file system error, or Error if it is not a Consul snapshot
 */
export async function readConsulSnapshot(
  path: string,
  onRecord: (kind: ConsulRecordKind, record: Readonly<Record<string, unknown>>) => void,
): Promise<void> {
  const file = await open(path);
  const records = new RecordReader(onRecord);
  await readArchive(file.createReadStream(), async (chunk) => records.push(chunk));
  records.finish();
}

/**
 * Invariant: the buffered bytes start at a record boundary and are fewer than `#neededBytes` after each push.
 */
class RecordReader {
  readonly #onRecord: Parameters<typeof readConsulSnapshot>[1];
  #held: Uint8Array[] = [];
  #heldBytes = 0;
  #neededBytes = 1;
  #hasStarted = false;

  constructor(onRecord: Parameters<typeof readConsulSnapshot>[1]) {
    this.#onRecord = onRecord;
  }

  push(chunk: Uint8Array): void {
    this.#held.push(chunk);
    this.#heldBytes += chunk.length;
    if (this.#heldBytes < this.#neededBytes) return;
    const bytes = Buffer.concat(this.#held);
    let done = 0;
    this.#neededBytes = 1;
    try {
      while (done < bytes.length) done += this.#readOne(bytes.subarray(done));
    } catch (error) {
      if (error instanceof EndOfInput) this.#neededBytes = error.needed;
      else if (error instanceof DecodeError) throw new Error(`the state in the snapshot: ${error.message}`);
      else throw error;
    }
    this.#held = [bytes.subarray(done)];
    this.#heldBytes = bytes.length - done;
  }

  finish(): void {
    if (!this.#hasStarted || this.#heldBytes > 0) throw new Error('the state in the snapshot ends early');
  }

  /** @returns the number of bytes consumed */
  #readOne(bytes: Uint8Array): number {
    const reader = new MsgpackReader(bytes);
    if (!this.#hasStarted) {
      const head = reader.any();
      if (typeof head !== 'object' || head === null || !('LastIndex' in head))
        throw new Error('HashiCorp Consul did not make this snapshot');
      this.#hasStarted = true;
      return reader.position;
    }
    const type = reader.verbatim(1)[0] ?? 0;
    reader.skip();
    if (isImportable(type)) this.#decode(RECORDS[type], bytes.subarray(1, reader.position));
    else if (!CLUSTER_LOCAL.has(type))
      this.#onRecord('unreadable', { Name: `type ${type}`, Reason: 'unknown record type' });
    return reader.position;
  }

  /** @param bytes one well-formed value, which may use types that the reader lacks */
  #decode(kind: ConsulRecordKind, bytes: Uint8Array): void {
    let Name: string = kind;
    try {
      let record = new MsgpackReader(bytes).any();
      if (kind === 'config-entry' && record instanceof Uint8Array) {
        const reader = new MsgpackReader(record);
        const Kind = reader.string();
        Name = `${kind} ${Kind}`;
        // Consul computes these from API gateways and their routes.
        if (Kind === 'bound-api-gateway') return;
        record = { ...entryIn(reader), Kind };
      }
      if (kind === 'peering' && record instanceof Uint8Array) record = { Name: peerNameIn(record) };
      if (typeof record === 'object' && record !== null) this.#onRecord(kind, readable(kind, record));
    } catch (error) {
      if (!(error instanceof DecodeError || error instanceof EndOfInput)) throw error;
      this.#onRecord('unreadable', { Name, Reason: `unknown encoding (${error.message})` });
    }
  }
}

/**
 * A config entry is nested msgpack: its kind, then the request. A proxy-defaults entry is nested once more.
 */
function entryIn(reader: MsgpackReader): object {
  const request = reader.any();
  const entry =
    typeof request === 'object' && request !== null && 'Entry' in request ? request.Entry : undefined;
  const fields = entry instanceof Uint8Array ? new MsgpackReader(entry).any() : entry;
  if (typeof fields !== 'object' || fields === null) throw new DecodeError('config entry expected');
  return fields;
}

/** A peering is a protobuf message that starts with its ID and its name, each shorter than 128 bytes. */
function peerNameIn(message: Uint8Array): Uint8Array {
  const [idTag, idLength = 0] = message;
  const [nameTag, nameLength = 0] = message.subarray(2 + idLength);
  if (idTag !== 0x0a || nameTag !== 0x12 || nameLength > 0x7f) throw new DecodeError('peer name expected');
  return message.subarray(4 + idLength, 4 + idLength + nameLength);
}

function readable(kind: ConsulRecordKind, record: object): Readonly<Record<string, unknown>> {
  return Object.fromEntries(
    Object.entries(record).map(([name, value]: [string, unknown]) => {
      if (!(value instanceof Uint8Array)) return [name, withTexts(value)];
      if (name === 'ExpirationTime') return [name, timeIn(value)];
      return [name, Buffer.from(value).toString(kind === 'key' && name === 'Value' ? 'base64' : 'utf8')];
    }),
  );
}

function withTexts(value: unknown): unknown {
  if (value instanceof Uint8Array) return Buffer.from(value).toString();
  if (Array.isArray(value)) return value.map(withTexts);
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([name, inner]) => [
      name,
      name === 'LastTransitionTime' && inner instanceof Uint8Array ? timeIn(inner) : withTexts(inner),
    ]),
  );
}

const SECONDS_BEFORE_1970 = 62_135_596_800n;

/**
 * Decodes Go's binary time: a version, seconds since year 1, nanoseconds, and a zone offset that is ignored.
 */
function timeIn(bytes: Uint8Array): string {
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  if (bytes.length < 13) return '';
  const seconds = view.getBigInt64(1) - SECONDS_BEFORE_1970;
  return new Date(Number(seconds) * 1000 + Math.floor(view.getInt32(9) / 1e6)).toISOString();
}
