/** Serf's wire formats: messages carried as memberlist user messages, push/pull state and ack payloads. */

import type { MsgpackReader } from './msgpack-reader.ts';
import {
  bool,
  bytes,
  type Codec,
  dictionary,
  float64,
  int64,
  list,
  message,
  nilWhenEmpty,
  oneOf,
  optional,
  record,
  text,
  uint,
  uint16,
  uint32,
  uint64,
} from './record.ts';

const SerfType = {
  leave: 0,
  join: 1,
  pushPull: 2,
  userEvent: 3,
  query: 4,
  queryResponse: 5,
  conflictResponse: 6,
  keyRequest: 7,
  keyResponse: 8,
  relay: 9,
} as const;

export const QUERY_FLAG_ACK = 1;
export const QUERY_FLAG_NO_BROADCAST = 2;

/** A query carries at most a few filters; more is abuse. */
const MAX_FILTERS = 64;

const relayHeader = record({
  to: ['DestAddr', record({ address: ['IP', bytes], port: ['Port', uint16], zone: ['Zone', text] })],
  name: ['DestName', text],
});

interface Relayed {
  readonly address: Uint8Array;
  readonly port: number;
  readonly name: string;
  /** The Serf message to forward, including its type byte. */
  readonly inner: Uint8Array;
}

const relayed: Codec<Relayed> = {
  zero: { address: bytes.zero, port: 0, name: '', inner: bytes.zero },
  write(out, { address, port, name, inner }) {
    relayHeader.write(out, { to: { address, port, zone: '' }, name });
    out.verbatim(inner);
  },
  read(reader) {
    const { to, name } = relayHeader.read(reader);
    const inner = new Uint8Array(reader.verbatim(reader.left));
    return { address: to.address, port: to.port, name, inner };
  },
};

const serfMessage = oneOf({
  leave: [SerfType.leave, record({ lTime: ['LTime', uint64], node: ['Node', text], prune: ['Prune', bool] })],
  join: [SerfType.join, record({ lTime: ['LTime', uint64], node: ['Node', text] })],
  'user-event': [
    SerfType.userEvent,
    record({
      coalesce: ['CC', bool],
      lTime: ['LTime', uint64],
      name: ['Name', text],
      payload: ['Payload', bytes],
    }),
  ],
  query: [
    SerfType.query,
    record({
      /** The address for responses. */
      address: ['Addr', bytes],
      filters: ['Filters', nilWhenEmpty(list(bytes, MAX_FILTERS))],
      flags: ['Flags', uint32],
      id: ['ID', uint32],
      lTime: ['LTime', uint64],
      name: ['Name', text],
      payload: ['Payload', bytes],
      port: ['Port', uint16],
      relayFactor: ['RelayFactor', uint(255)],
      sourceNode: ['SourceNode', text],
      timeoutNs: ['Timeout', int64],
    }),
  ],
  'query-response': [
    SerfType.queryResponse,
    record({
      flags: ['Flags', uint32],
      from: ['From', text],
      id: ['ID', uint32],
      lTime: ['LTime', uint64],
      payload: ['Payload', bytes],
    }),
  ],
  relay: [SerfType.relay, relayed],
});

export const { encode: encodeSerfMessage, decode: decodeSerfMessage } = serfMessage;
export type SerfMessage = Parameters<typeof encodeSerfMessage>[0];
export type LeaveIntent = Extract<SerfMessage, { type: 'leave' }>;
export type JoinIntent = Extract<SerfMessage, { type: 'join' }>;
export type UserEvent = Extract<SerfMessage, { type: 'user-event' }>;
export type Query = Extract<SerfMessage, { type: 'query' }>;
export type QueryResponse = Extract<SerfMessage, { type: 'query-response' }>;

const recentEvents = record({
  events: ['Events', list(record({ name: ['Name', text], payload: ['Payload', bytes] }))],
  lTime: ['LTime', uint64],
});

export type RecentEvents = (typeof recentEvents)['zero'];

/** Empty slots are encoded as nil and dropped when decoding. */
const eventRing = list(optional(recentEvents));
const events = {
  ...eventRing,
  read: (reader: MsgpackReader) => eventRing.read(reader).filter((slot) => slot !== undefined),
};

/** Lamport clocks, each member's status time, left members and recent user events. */
export const serfState = message(
  SerfType.pushPull,
  record({
    eventLTime: ['EventLTime', uint64],
    events: ['Events', events],
    lTime: ['LTime', uint64],
    leftMembers: ['LeftMembers', list(text)],
    queryLTime: ['QueryLTime', uint64],
    statusLTimes: ['StatusLTimes', dictionary(uint64)],
  }),
);

export type SerfState = Parameters<typeof serfState.encode>[0];

/** The coordinate piggybacked on direct acks, prefixed with its version. */
export const coordinatePayload = message(
  1,
  record({
    Adjustment: ['Adjustment', float64],
    Error: ['Error', float64],
    Height: ['Height', float64],
    // More components than any peer uses; the coordinate client checks the exact number.
    Vec: ['Vec', list(float64, 64) as Codec<number[]>],
  }),
);

const names = list(text);
const nodeNames: Codec<{ readonly names: readonly string[] }> = {
  zero: { names: [] },
  write: (out, value) => names.write(out, value.names),
  read: (reader) => ({ names: names.read(reader) }),
};

/** Selects the members that a query targets. */
export const queryFilter = oneOf({
  nodes: [0, nodeNames],
  tag: [1, record({ expression: ['Expr', text], tag: ['Tag', text] })],
});

/** The key is empty for a list request. */
export const keyRequest = message(SerfType.keyRequest, record({ key: ['Key', bytes] }));

export const keyResponse = message(
  SerfType.keyResponse,
  record({
    /** Base64 keys, present only in responses to a list request. */
    keys: ['Keys', nilWhenEmpty(list(text))],
    message: ['Message', text],
    primaryKey: ['PrimaryKey', text],
    isDone: ['Result', bool],
  }),
);

export type KeyResponse = Parameters<typeof keyResponse.encode>[0];

/** The responder's record of the member with the conflicting name, or undefined if it has none. */
export const conflictResponse = message(
  SerfType.conflictResponse,
  optional(
    record({
      address: ['Addr', bytes],
      delegateCurrent: ['DelegateCur', uint(255)],
      delegateMax: ['DelegateMax', uint(255)],
      delegateMin: ['DelegateMin', uint(255)],
      name: ['Name', text],
      port: ['Port', uint16],
      current: ['ProtocolCur', uint(255)],
      max: ['ProtocolMax', uint(255)],
      min: ['ProtocolMin', uint(255)],
      status: ['Status', uint(255)],
      tags: ['Tags', dictionary(text)],
    }),
  ),
);

const TAGS_MARKER = 0xff;
/** Longest node meta that peers accept. */
const MAX_META_BYTES = 512;
const memberTags = message(TAGS_MARKER, dictionary(text));

export type Tags = Readonly<Record<string, string>>;

/**
 * Encodes member tags as node meta.
 *
 * @throws Error if they exceed 512 bytes
 */
export function encodeTags(tags: Tags): Uint8Array {
  const meta = memberTags.encode(new Map(Object.entries(tags).sort(([a], [b]) => (a < b ? -1 : 1))));
  if (meta.length > MAX_META_BYTES)
    throw new Error(`Encoded length of tags exceeds limit of ${MAX_META_BYTES} bytes`);
  return meta;
}

/** Never fails: a malformed map reads as no tags, as peers do. Meta without the marker is a bare role, the old form. */
export function decodeTags(meta: Uint8Array): Tags {
  if (meta[0] !== TAGS_MARKER) return { role: Buffer.from(meta).toString('utf8') };
  return Object.fromEntries(memberTags.decode(meta) ?? []);
}
