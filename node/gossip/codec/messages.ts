/** The memberlist messages: type bytes and field layouts. */

import { DecodeError, MsgpackReader, tryDecode } from './msgpack-reader.ts';
import { encodeWith } from './msgpack-writer.ts';
import {
  bool,
  bytes,
  type Codec,
  message,
  oneOf,
  record,
  text,
  uint,
  uint16,
  uint32,
  view,
} from './record.ts';

export const MessageType = {
  ping: 0,
  indirectPing: 1,
  ack: 2,
  suspect: 3,
  alive: 4,
  dead: 5,
  pushPull: 6,
  compound: 7,
  user: 8,
  compress: 9,
  encrypt: 10,
  nack: 11,
  hasCrc: 12,
  error: 13,
  hasLabel: 244,
} as const;

/** Maximum stream size per direction, both before and after decompression. */
export const MAX_STREAM_BYTES = 20 * 1024 * 1024;

/** Protocol min, max, current, then delegate min, max, current. */
export type Versions = readonly [number, number, number, number, number, number];

export const OWN_VERSIONS: Versions = [1, 5, 2, 2, 5, 4];

/** Undefined when the sender gave fewer than six. */
const versions: Codec<Versions | undefined> = {
  zero: undefined,
  write: (out, value) => out.bytes(Uint8Array.from(value ?? [])),
  read(reader) {
    const [a, b, c, d, e, f] = reader.bytes();
    if (a === undefined || b === undefined || c === undefined) return undefined;
    return d === undefined || e === undefined || f === undefined ? undefined : [a, b, c, d, e, f];
  },
};

/** The reply address. An empty address means the datagram's source. */
const source = {
  sourceAddress: ['SourceAddr', view, 'omitted'],
  sourceNode: ['SourceNode', text, 'omitted'],
  sourcePort: ['SourcePort', uint16, 'omitted'],
} as const;

const accusation = record({
  from: ['From', text],
  incarnation: ['Incarnation', uint32],
  node: ['Node', text],
});

/** Bytes are views on the packet. */
const swimMessage = oneOf({
  /** `node` is the intended recipient; empty matches any. */
  ping: [MessageType.ping, record({ node: ['Node', text], seqNo: ['SeqNo', uint32], ...source })],
  'indirect-ping': [
    MessageType.indirectPing,
    record({
      nack: ['Nack', bool],
      node: ['Node', text],
      /** 0 means the receiver's own bind port. */
      port: ['Port', uint16],
      seqNo: ['SeqNo', uint32],
      ...source,
      target: ['Target', view],
    }),
  ],
  /** `payload` is a coordinate on direct acks, empty otherwise. */
  ack: [MessageType.ack, record({ payload: ['Payload', view], seqNo: ['SeqNo', uint32] })],
  nack: [MessageType.nack, record({ seqNo: ['SeqNo', uint32] })],
  suspect: [MessageType.suspect, accusation],
  alive: [
    MessageType.alive,
    record({
      address: ['Addr', view],
      incarnation: ['Incarnation', uint32],
      meta: ['Meta', view],
      node: ['Node', text],
      port: ['Port', uint16],
      versions: ['Vsn', versions],
    }),
  ],
  /** `from` equals `node` for a graceful leave. */
  dead: [MessageType.dead, accusation],
});

export const { encode: encodeMessage, decode: decodeMessage } = swimMessage;
export type SwimMessage = Parameters<typeof encodeMessage>[0];
export type Ping = Extract<SwimMessage, { type: 'ping' }>;
export type IndirectPing = Extract<SwimMessage, { type: 'indirect-ping' }>;
export type Ack = Extract<SwimMessage, { type: 'ack' }>;
export type Suspect = Extract<SwimMessage, { type: 'suspect' }>;
export type Alive = Extract<SwimMessage, { type: 'alive' }>;
export type Dead = Extract<SwimMessage, { type: 'dead' }>;

/** The reply to a stream that could not be decoded. */
export const errorMessage = message(MessageType.error, record({ text: ['Error', text] }));

/** Precedes a user message on a stream. */
export const userMessageHeader = record({ length: ['UserMsgLen', uint(MAX_STREAM_BYTES)] });

export type RemoteState = 'alive' | 'suspect' | 'dead' | 'left';

/** Numbered as on the wire. */
const STATES: readonly RemoteState[] = ['alive', 'suspect', 'dead', 'left'];

const remoteState: Codec<RemoteState> = {
  zero: 'alive',
  write: (out, value) => out.uint(STATES.indexOf(value)),
  read(reader) {
    const state = STATES[reader.uint(0xffff_ffff)];
    if (state === undefined) throw new DecodeError('unknown node state');
    return state;
  },
};

export const pushNodeState = record({
  address: ['Addr', bytes],
  incarnation: ['Incarnation', uint32],
  meta: ['Meta', bytes],
  name: ['Name', text],
  port: ['Port', uint16],
  state: ['State', remoteState],
  versions: ['Vsn', versions],
});

export type PushNodeState = (typeof pushNodeState)['zero'];

export const pushPullHeader = record({
  isJoin: ['Join', bool],
  nodes: ['Nodes', uint32],
  userStateBytes: ['UserStateLen', uint32],
});

/** The state exchanged over a stream: every known node, then serf's own state. */
export interface PushPull {
  readonly isJoin: boolean;
  readonly nodes: readonly PushNodeState[];
  readonly userState: Uint8Array;
}

export function encodePushPull({ isJoin, nodes, userState }: PushPull): Uint8Array {
  return encodeWith((out) => {
    out.byte(MessageType.pushPull);
    pushPullHeader.write(out, { isJoin, nodes: nodes.length, userStateBytes: userState.length });
    for (const node of nodes) pushNodeState.write(out, node);
    out.verbatim(userState);
  });
}

/** Undefined when malformed. */
export function decodePushPull(given: Uint8Array): PushPull | undefined {
  if (given[0] !== MessageType.pushPull) return undefined;
  return tryDecode(() => {
    const reader = new MsgpackReader(given, 1);
    const { isJoin, nodes: count, userStateBytes } = pushPullHeader.read(reader);
    // Each node takes at least one byte, so a larger count is invalid.
    if (count > reader.left) throw new DecodeError('more nodes than bytes');
    const nodes = Array.from({ length: count }, () => pushNodeState.read(reader));
    return { isJoin, nodes, userState: reader.verbatim(userStateBytes) };
  });
}
