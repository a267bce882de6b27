/** Estimates the memory that a record takes, for the storage quota. Equal records give equal estimates. */

import { HEADER_BYTES, SLOT_BYTES, valueSize } from '../../shared/collections/value-size.ts';
import type { InstanceRecord, KvRecord, KvVersionRecord } from './records.ts';

/** A record's key header and its slots in the table and in secondary indexes. */
const ENTRY_BYTES = 128;
/** A `KvRecord` with the headers of its strings and its slots in the table. */
const KV_BYTES = 176;

export function recordSize(record: unknown, key: string): number {
  return ENTRY_BYTES + key.length + valueSize(record);
}

/** Instances and checks have a compound key in each of several indexes. */
export function catalogSize(record: object, key: string): number {
  return recordSize(record, key) + key.length;
}

let lastService = { service: {}, bytes: 0 };

/** Every check result replaces the instance's record, but not its service, which is therefore measured once. */
export function instanceSize({ service }: InstanceRecord, key: string): number {
  if (lastService.service !== service) lastService = { service, bytes: catalogSize(service, '') };
  return lastService.bytes + 2 * key.length;
}

/** An entry whose value is shared with another table. */
export function indexEntrySize(_: unknown, key: string): number {
  return HEADER_BYTES + 2 * SLOT_BYTES + key.length;
}

/** A key outside ASCII is stored twice. Taking a lock does not change the size. */
export function kvSize(record: KvRecord, key: string): number {
  return (
    KV_BYTES +
    key.length +
    (record.key.length === key.length ? 0 : 2 * record.key.length) +
    record.value.length
  );
}

/** Each version is counted as if it had its own entries in the table and in the eviction order. */
export function kvVersionsSize(versions: readonly KvVersionRecord[], key: string): number {
  return versions.reduce(
    (sum, { by = '', value }) => sum + KV_BYTES + ENTRY_BYTES + 3 * key.length + value.length + by.length,
    0,
  );
}
