/**
 * Fuzzes every network decoder with mutated and random bytes. None may throw or allocate without bound.
 *
 * @module-tag long
 */

import { describe, expect, it } from 'vitest';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { Keyring } from '../keyring.ts';
import {
  decodeMessage,
  decodePushPull,
  encodeMessage,
  encodePushPull,
  errorMessage,
  type SwimMessage,
} from './messages.ts';
import { openPacket, type PacketSecurity, sealPacket } from './packet.ts';
import {
  coordinatePayload,
  decodeSerfMessage,
  decodeTags,
  encodeSerfMessage,
  encodeTags,
  keyRequest,
  keyResponse,
  queryFilter,
  serfState,
} from './serf-messages.ts';
import { openStream, StreamAssembler, sealStream } from './stream.ts';

const LOOPBACK = Uint8Array.of(127, 0, 0, 1);
const SOURCE = { sourceAddress: LOOPBACK, sourcePort: 8301, sourceNode: 'me' };
const PAYLOAD = new Uint8Array(Buffer.from('payload of some length'));

const membership: SwimMessage[] = [
  { type: 'ping', seqNo: 70_000, node: 'n1', ...SOURCE },
  { type: 'indirect-ping', seqNo: 42, target: LOOPBACK, port: 8301, node: 'n1', nack: true, ...SOURCE },
  { type: 'ack', seqNo: 300, payload: PAYLOAD },
  { type: 'suspect', incarnation: 1, node: 'n', from: 'f' },
  {
    type: 'alive',
    incarnation: 1,
    node: 'n',
    address: LOOPBACK,
    port: 8301,
    meta: encodeTags({ role: 'node', dc: 'dc1' }),
    versions: [1, 5, 2, 2, 5, 4],
  },
  { type: 'dead', incarnation: 1, node: 'n', from: 'n' },
];
const messages = membership.map(encodeMessage);
const serf = [
  encodeSerfMessage({ type: 'join', lTime: 5n, node: 'n1' }),
  encodeSerfMessage({ type: 'leave', lTime: 5n, node: 'n1', prune: true }),
  encodeSerfMessage({ type: 'user-event', lTime: 5n, name: 'e', payload: PAYLOAD, coalesce: false }),
  encodeSerfMessage({
    type: 'query',
    lTime: 1n,
    id: 7,
    address: LOOPBACK,
    port: 1,
    sourceNode: 'n',
    filters: [queryFilter.encode({ type: 'nodes', names: ['a', 'b'] })],
    flags: 1,
    relayFactor: 2,
    timeoutNs: 5n,
    name: '_serf_ping',
    payload: PAYLOAD,
  }),
  encodeSerfMessage({ type: 'relay', address: LOOPBACK, port: 1, name: 'n', inner: PAYLOAD }),
];
const state = serfState.encode({
  lTime: 9n,
  statusLTimes: new Map([['n1', 3n]]),
  leftMembers: ['n2'],
  eventLTime: 4n,
  events: [{ lTime: 3n, events: [{ name: 'e', payload: PAYLOAD }] }, undefined],
  queryLTime: 2n,
});
const exchange = encodePushPull({
  isJoin: true,
  nodes: [
    {
      name: 'n1',
      address: LOOPBACK,
      port: 8301,
      meta: encodeTags({ role: 'node' }),
      incarnation: 3,
      state: 'suspect',
      versions: [1, 5, 2, 2, 5, 4],
    },
  ],
  userState: state,
});

const plain: PacketSecurity = { keyring: new Keyring([]), verifyIncoming: true, verifyOutgoing: true };
const lax: PacketSecurity = { ...plain, keyring: new Keyring([new Uint8Array(16)]), verifyIncoming: false };
const nonce = () => new Uint8Array(12);

/** Applies random flips, truncations, repeats and insertions. */
function mutated(random: SeededRandom, original: Uint8Array): Uint8Array {
  let bytes = Array.from(original);
  const at = () => Math.floor(random.next() * bytes.length);
  for (let changes = 1 + Math.floor(random.next() * 4); changes > 0; changes--) {
    const choice = random.next();
    if (choice < 0.5) bytes[at()] = Math.floor(random.next() * 256);
    else if (choice < 0.65) bytes = bytes.slice(0, at());
    else if (choice < 0.8) bytes.splice(at(), Math.floor(random.next() * 4));
    else if (choice < 0.95) bytes.splice(at(), 0, ...random.bytes(1 + Math.floor(random.next() * 5)));
    else bytes = bytes.concat(bytes.slice(at()));
  }
  return Uint8Array.from(bytes);
}

function readEverything(bytes: Uint8Array): number {
  let found = 0;
  for (const security of [plain, lax]) {
    openPacket(
      bytes,
      security,
      (message) => {
        found += 1;
        decodeMessage(message);
        decodeSerfMessage(message.subarray(1));
      },
      () => undefined,
    );
    const opened = openStream(bytes, security);
    if (opened.kind === 'message') decodePushPull(opened.message);
  }
  const assembled = new StreamAssembler().push(bytes);
  if (assembled?.kind === 'message') decodePushPull(assembled.message);
  decodePushPull(bytes);
  decodeMessage(bytes);
  errorMessage.decode(bytes);
  decodeSerfMessage(bytes);
  serfState.decode(bytes);
  decodeTags(bytes);
  queryFilter.decode(bytes);
  keyRequest.decode(bytes);
  keyResponse.decode(bytes);
  coordinatePayload.decode(bytes);
  return found;
}

describe('the receive path', () => {
  it('survives thousands of mutated packets and streams', () => {
    const random = new SeededRandom(2026);
    const seeds = [
      ...messages,
      ...serf,
      state,
      exchange,
      sealPacket(messages, true, plain, nonce),
      sealPacket(messages, false, lax, nonce),
      sealStream(exchange, plain, nonce),
      sealStream(exchange, lax, nonce),
    ];
    let readable = 0;
    for (let round = 0; round < 20_000; round++) {
      const seed = seeds[round % seeds.length];
      if (seed !== undefined && readEverything(mutated(random, seed)) > 0) readable += 1;
    }
    // The mutations are mild enough that many inputs still decode.
    expect(readable).toBeGreaterThan(5000);
  });

  it('survives random bytes', () => {
    const random = new SeededRandom(7);
    let readable = 0;
    for (let round = 0; round < 5000; round++)
      readable += readEverything(random.bytes(Math.floor(random.next() * 200)));
    expect(readable).toBeGreaterThan(0);
  });
});
