/** The gossip encoding of a user event: a msgpack map with the same short keys as Consul's. */

import type { UserEvent } from '../../../shared/model/user-event.ts';
import { MsgpackReader, tryDecode } from '../../gossip/codec/msgpack-reader.ts';
import { bytes, record, text, uint } from '../../gossip/codec/record.ts';
import { createPackr } from '../../lib/packr.ts';

export const EVENT_VERSION = 1;

/** Uses the current msgpack spec (str8 and bin types), as Consul does for this payload. */
const packr = createPackr({ variableMapSize: true });

/** Empty fields are left out. */
export function encodeUserEvent(event: Omit<UserEvent, 'lTime'>): Uint8Array {
  return packr.pack({
    ID: event.id,
    n: event.name,
    ...(event.payload !== null && event.payload.length > 0 && { p: event.payload }),
    ...(event.nodeFilter !== '' && { nf: event.nodeFilter }),
    ...(event.serviceFilter !== '' && { sf: event.serviceFilter }),
    ...(event.tagFilter !== '' && { tf: event.tagFilter }),
    v: event.version,
  });
}

/** @returns undefined if the untrusted bytes are not a valid event */
export function decodeUserEvent(given: Uint8Array, lTime: bigint): UserEvent | undefined {
  const event = tryDecode(() => wireEvent.read(new MsgpackReader(given)));
  if (event === undefined || !UUID.test(event.id) || event.name === '') return undefined;
  return { ...event, payload: event.payload.length === 0 ? null : event.payload, lTime };
}

const wireEvent = record({
  id: ['ID', text],
  name: ['n', text],
  payload: ['p', bytes],
  nodeFilter: ['nf', text],
  serviceFilter: ['sf', text],
  tagFilter: ['tf', text],
  version: ['v', uint(2 ** 31 - 1)],
});

/** The event list's index is derived from the ID's hex digits, so the ID must be a UUID. */
const UUID = /^[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}$/i;
