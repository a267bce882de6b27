/** The decoders of binary protocols, stored data and compressed bodies. */

import { gzipSync } from 'node:zlib';
import { errorText } from '../../../gateway/http/message.ts';
import { decodeHealthResponse, encodeHealthRequest } from '../../../node/agent/checks/health-message.ts';
import { decodeUserEvent, encodeUserEvent } from '../../../node/agent/events/event-payload.ts';
import { encodeCompound } from '../../../node/gossip/codec/compound.ts';
import { compressMessage } from '../../../node/gossip/codec/compression.ts';
import * as swim from '../../../node/gossip/codec/messages.ts';
import { MsgpackReader } from '../../../node/gossip/codec/msgpack-reader.ts';
import { openPacket, type PacketSecurity } from '../../../node/gossip/codec/packet.ts';
import * as serf from '../../../node/gossip/codec/serf-messages.ts';
import { openStream } from '../../../node/gossip/codec/stream.ts';
import { Keyring } from '../../../node/gossip/keyring.ts';
import { asIndex, asTerm } from '../../../node/raft/core/entry.ts';
import { decodeMessages, encodeMessages } from '../../../node/raft/transport/codec.ts';
import { packRequest, packValue, readReply, requestOf, unpackRequest } from '../../../node/rpc/messages.ts';
import { decodeCommand, encodeCommand } from '../../../node/server/commands/commands.ts';
import { readArchive } from '../../../node/server/snapshot/archive-reader.ts';
import { writeArchive } from '../../../node/server/snapshot/archive-writer.ts';
import { readSnapshot, snapshotChunks } from '../../../node/state/snapshots/snapshot.ts';
import { Tables } from '../../../node/state/tables.ts';
import { decodeMessage } from '../../../shared/dns/message.ts';
import { FrameReader, FrameWriter, KIND } from '../../../shared/wire/frames.ts';
import { inRequest, MSGPACK_SHAPES } from '../msgpack-inputs.ts';
import { bytesOf, type Decoder, repeat } from './decoder.ts';

const KIB = 1024;
const OPEN: PacketSecurity = { keyring: new Keyring([]), verifyIncoming: true, verifyOutgoing: true };
const ARGS = { key: 'a/b', value: Buffer.from('value'), meta: { a: 'b' }, tags: ['a', 'b'], none: undefined };
const REQUEST = packRequest(requestOf('write', 'KVS.Apply', ARGS, { datacenter: '', token: 't' }));
const COMMAND = encodeCommand({ type: 'kv-set', ...ARGS });
const ADDRESS = { address: Uint8Array.of(127, 0, 0, 1), port: 8301 };
const MEMBER = {
  ...ADDRESS,
  incarnation: 1,
  meta: serf.encodeTags({ role: 'node' }),
  versions: swim.OWN_VERSIONS,
};
const ALIVE = swim.encodeMessage({ type: 'alive', node: 'n1', ...MEMBER });
const PUSH_PULL = swim.encodePushPull({
  isJoin: true,
  nodes: [{ ...MEMBER, name: 'n1', state: 'alive' }],
  userState: serf.serfState.encode({
    eventLTime: 1n,
    events: [{ events: [{ name: 'e', payload: ALIVE }], lTime: 1n }],
    lTime: 1n,
    leftMembers: ['n2'],
    queryLTime: 1n,
    statusLTimes: new Map([['n1', 1n]]),
  }),
});
const DNS_RESPONSE = Buffer.from(
  '000181800001000100000001' +
    '037765620773657276696365066f6e73756c7300' +
    '00210001c00c00210001000000000008000100011f90c00c00002904d0000000000000',
  'hex',
);

async function* chunksOf(input: Uint8Array): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < input.length; at += 16 * KIB) yield input.subarray(at, at + 16 * KIB);
}

async function joined(chunks: AsyncIterable<Uint8Array>): Promise<Buffer> {
  const copies: Buffer[] = [];
  for await (const chunk of chunks) copies.push(Buffer.from(chunk));
  return Buffer.concat(copies);
}

function archiveOf(state: Uint8Array): Promise<Buffer> {
  const meta = { index: 1, term: 1, peers: [], configurationIndex: 1, timeMs: 0 };
  return joined(writeArchive({ ...meta, chunks: () => chunksOf(state), release: () => undefined }));
}

function wireFrames(): Buffer {
  const writer = new FrameWriter();
  writer.head(1, false, 200, 'head', Buffer.from('body'), 4);
  writer.data(1, true, Buffer.from('rest'));
  writer.frame(KIND.message, Buffer.from('message'));
  return Buffer.concat(writer.take());
}

/** Records whose names lead through a chain of compression pointers, which fills the first record's data. */
function pointerChain(size: number): Buffer {
  const links = Math.min(size >> 2, 8000);
  const count = Math.floor((size - 2 * links - 24) / 12);
  const message = Buffer.alloc(24 + 2 * links + 12 * count);
  message.writeUInt16BE(count + 1, 6);
  message.writeUInt16BE(2 * links + 1, 21);
  for (let i = 0; i < links; i++) message.writeUInt16BE(0xc000 | (i === 0 ? 23 : 22 + 2 * i), 24 + 2 * i);
  for (let i = 0; i < count; i++) message.writeUInt16BE(0xc000 | (22 + 2 * links), 24 + 2 * links + 12 * i);
  return message;
}

const STATE = await joined(snapshotChunks(new Tables()).chunks());
const inside = (wrap: (value: Buffer) => Buffer): NonNullable<Decoder['shapes']> =>
  MSGPACK_SHAPES.map((shape) => (dice, size) => wrap(shape(dice, size)));
const withPrefix = (prefix: Uint8Array): NonNullable<Decoder['shapes']> =>
  inside((value) => Buffer.concat([prefix, value]));

export const BINARY_DECODERS: readonly Decoder[] = [
  {
    name: 'RPC request',
    // A server encodes the arguments again, to forward or log them.
    decode(input) {
      const request = unpackRequest(input);
      return [request, packRequest(request)];
    },
    samples: [REQUEST],
    shapes: inside(inRequest),
  },
  {
    name: 'RPC response',
    decode: (input) => readReply('write', '', input),
    samples: [packValue(ARGS)],
    shapes: MSGPACK_SHAPES,
  },
  {
    name: 'log command',
    decode: (input) => decodeCommand(input),
    samples: [COMMAND],
    shapes: withPrefix(Buffer.concat([COMMAND.subarray(0, 1), bytesOf('\x82\xa4type\xa1x\xa1v')])),
  },
  { name: 'snapshot', decode: (input) => readSnapshot(chunksOf(input)), samples: [STATE] },
  {
    name: 'snapshot archive',
    decode: (input) => readArchive(chunksOf(input), async () => undefined),
    samples: [await archiveOf(STATE)],
    shapes: [
      (_, size) => gzipSync(Buffer.alloc(200 * size)),
      (_, size) => repeat(gzipSync('').toString('latin1'), size),
    ],
  },
  {
    name: 'state in a snapshot archive',
    decode: (input) => readArchive(chunksOf(input), async () => undefined),
    samples: [STATE],
    shapes: [(_, size) => Buffer.alloc(100 * size)],
    encode: archiveOf,
  },
  {
    name: 'compressed error response',
    decode: (body) => errorText({ status: 500, headers: ['content-encoding', 'gzip'], body }),
    samples: ['No cluster leader'],
    shapes: [(_, size) => Buffer.alloc(8 * size)],
    encode: (input) => gzipSync(input),
  },
  {
    name: 'wire frames',
    decode: (input) =>
      Object.assign(new FrameReader(() => undefined), { isHandshakeComplete: true }).push(input),
    samples: [wireFrames()],
  },
  {
    name: 'Raft messages',
    decode: decodeMessages,
    samples: [
      Buffer.concat(
        encodeMessages([
          {
            kind: 'append',
            term: asTerm(2),
            prevIndex: asIndex(1),
            prevTerm: asTerm(1),
            commitIndex: asIndex(1),
            stamp: { round: 1, sentAtMs: 1 },
            entries: [{ index: asIndex(2), term: asTerm(2), kind: 'command', data: COMMAND }],
          },
        ]),
      ),
    ],
  },
  {
    name: 'gossip packet',
    decode: (input) =>
      openPacket(
        input,
        OPEN,
        (message) => void (swim.decodeMessage(message) ?? serf.decodeSerfMessage(message.subarray(1))),
        () => undefined,
      ),
    samples: [ALIVE, encodeCompound([ALIVE, ALIVE]), compressMessage(ALIVE)],
    shapes: [
      (_, size) => compressMessage(Buffer.alloc(100 * size)),
      (_, size) =>
        encodeCompound(Array(Math.min(255, size >> 8)).fill(compressMessage(Buffer.alloc(120 * KIB)))),
      (dice, size) => {
        let message = ALIVE;
        while (message.length < size / 4 && dice.chance(0.95))
          message = compressMessage(
            encodeCompound(Array(Math.min(255, Math.ceil(size / message.length))).fill(message)),
          );
        return message;
      },
    ],
    maxBytes: 64 * KIB,
  },
  {
    name: 'gossip stream',
    decode(input) {
      const opened = openStream(input, OPEN);
      const state = opened.kind === 'message' ? swim.decodePushPull(opened.message) : undefined;
      return state && [state, serf.serfState.decode(state.userState)];
    },
    samples: [PUSH_PULL, compressMessage(PUSH_PULL)],
    shapes: [(_, size) => compressMessage(Buffer.alloc(60 * size))],
  },
  {
    name: "MessagePack of gossip and of Consul's snapshots",
    decode: (input) => new MsgpackReader(input).any(),
    samples: [packValue({ ...ARGS, none: null })],
    shapes: MSGPACK_SHAPES,
  },
  {
    name: 'user event',
    decode: (input) => decodeUserEvent(input, 1n),
    samples: [
      encodeUserEvent({
        id: '',
        name: 'e',
        payload: ALIVE,
        nodeFilter: 'a',
        serviceFilter: '',
        tagFilter: '',
        version: 1,
      }),
    ],
    shapes: withPrefix(bytesOf('\x81\xa1x')),
  },
  {
    name: 'DNS message',
    decode: decodeMessage,
    samples: [DNS_RESPONSE],
    shapes: [(_, size) => pointerChain(size)],
    maxBytes: 64 * KIB - 1,
  },
  { name: 'gRPC health response', decode: decodeHealthResponse, samples: [encodeHealthRequest('web')] },
];
