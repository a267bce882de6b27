/** Generates gossip messages with unusual values, corruption and nesting. */

import { createSocket } from 'node:dgram';
import { encodeCompound } from '../../node/gossip/codec/compound.ts';
import { compressMessage } from '../../node/gossip/codec/compression.ts';
import { encryptBlob } from '../../node/gossip/codec/encryption.ts';
import {
  encodeMessage,
  encodePushPull,
  type RemoteState,
  type SwimMessage,
  type Versions,
} from '../../node/gossip/codec/messages.ts';
import {
  encodeSerfMessage,
  encodeTags,
  queryFilter,
  type SerfMessage,
  serfState,
} from '../../node/gossip/codec/serf-messages.ts';
import { encryptForStream } from '../../node/gossip/codec/stream.ts';
import type { Dice } from './dice.ts';
import { sendTcp } from './http-inputs.ts';
import type { Input } from './input.ts';
import { randomText } from './values.ts';

const NO_BYTES = new Uint8Array(0);
const VERSIONS: Versions = [1, 5, 2, 2, 5, 4];
const USER = 8;

const socket = createSocket('udp4').unref();

/** @param key the gossip key, used to encrypt most messages */
export function gossipInput(dice: Dice, port: number, key: Uint8Array): Input {
  const isPacket = dice.chance(0.8);
  const message = wrapped(dice, isPacket ? randomPacket(dice) : randomState(dice), 2);
  const nonce = dice.bytes(12);
  const isMember = dice.chance(0.9);
  const sealed = isPacket
    ? encryptBlob(key, nonce, message, NO_BYTES)
    : encryptForStream(key, nonce, message);
  const bytes = isMember ? sealed : message;
  return {
    what: `${isPacket ? 'UDP' : 'TCP'} :${port} ${isMember ? 'with the key ' : ''}${Buffer.from(message).toString('latin1').slice(0, 500)}`,
    send: () =>
      isPacket
        ? new Promise((resolve) =>
            socket.send(bytes.subarray(0, 65_000), port, '127.0.0.1', () => resolve('')),
          )
        : sendTcp(port, bytes),
  };
}

/** Randomly nests a message in compressed and compound messages. */
function wrapped(dice: Dice, message: Uint8Array, depth: number): Uint8Array {
  const given = dice.chance(0.15) ? dice.damaged(message) : message;
  if (depth === 0 || dice.chance(0.6)) return given;
  const inner = wrapped(dice, given, depth - 1);
  if (dice.chance(0.5)) return compressMessage(inner);
  return encodeCompound(Array.from({ length: inner.length < 1000 ? dice.one([1, 2, 255]) : 2 }, () => inner));
}

function randomPacket(dice: Dice): Uint8Array {
  if (dice.chance(0.5)) return encodeMessage(randomSwim(dice));
  const serf = randomSerf(dice);
  return Buffer.concat([Buffer.of(USER), encodeSerfMessage(serf)]);
}

/**
 * As in Serf, a holder of the gossip key can evict a member permanently: with the maximum incarnation, which
 * cannot be refuted, or through the list of left members, which is not gossiped to it. Avoid both for the
 * real members, which must stay available.
 */
const incarnation = (dice: Dice) => dice.one([0, 1, 2, 1000, 2 ** 31]);
const port = (dice: Dice) => dice.one([0, 1, dice.below(65_536)]);
const unknownMember = (dice: Dice) => `x${randomText(dice)}`;
const number = (dice: Dice) => dice.one([0, 1, 2, 1000, 2 ** 31, 2 ** 32 - 1]);
const lamport = (dice: Dice) => dice.one([0n, 1n, 50n, 2n ** 53n, 2n ** 64n - 1n]);
const name = (dice: Dice) =>
  dice.chance(0.7) ? dice.one(['server1', 'client1', 'server1.dc1', 'x']) : randomText(dice);
const address = (dice: Dice) =>
  dice.one([Buffer.of(127, 0, 0, 1), Buffer.alloc(16), NO_BYTES, dice.bytes(5)]);

function randomSwim(dice: Dice): SwimMessage {
  const source = { sourceAddress: address(dice), sourceNode: name(dice), sourcePort: port(dice) };
  const accusation = { from: name(dice), incarnation: incarnation(dice), node: name(dice) };
  return dice.one<SwimMessage>([
    { type: 'ping', node: name(dice), seqNo: number(dice), ...source },
    {
      type: 'indirect-ping',
      nack: dice.chance(0.5),
      node: name(dice),
      port: port(dice),
      seqNo: number(dice),
      target: address(dice),
      ...source,
    },
    { type: 'ack', payload: dice.bytes(dice.below(30)), seqNo: number(dice) },
    { type: 'nack', seqNo: number(dice) },
    { type: 'suspect', ...accusation },
    { type: 'dead', ...accusation },
    {
      type: 'alive',
      incarnation: incarnation(dice),
      node: name(dice),
      port: port(dice),
      address: address(dice),
      meta: randomMeta(dice),
      versions: VERSIONS,
    },
  ]);
}

function randomMeta(dice: Dice): Uint8Array {
  const value = () => randomText(dice).slice(0, 20);
  const tags = {
    role: dice.one(['consul', 'node', value()]),
    dc: dice.one(['dc1', value()]),
    id: value(),
    port: value(),
    vsn: value(),
    expect: value(),
    [value()]: value(),
  };
  try {
    return encodeTags(tags);
  } catch {
    // The tags exceed the size limit.
    return NO_BYTES;
  }
}

function randomSerf(dice: Dice): SerfMessage {
  const payload = dice.bytes(dice.below(50));
  const lTime = lamport(dice);
  const filter = dice.chance(0.5)
    ? queryFilter.encode({ type: 'tag', tag: 'role', expression: randomText(dice).slice(0, 1000) })
    : queryFilter.encode({ type: 'nodes', names: [name(dice)] });
  const query: SerfMessage = {
    type: 'query',
    address: address(dice),
    filters: dice.chance(0.5) ? [] : [filter],
    flags: number(dice),
    id: number(dice),
    lTime,
    name: dice.one(['_serf_ping', '_serf_conflict', '_serf_list-keys', 'consul:x', randomText(dice)]),
    payload,
    port: port(dice),
    relayFactor: dice.below(256),
    sourceNode: name(dice),
    timeoutNs: dice.one([0n, -1n, 10n ** 9n, 2n ** 63n - 1n]),
  };
  return dice.one<SerfMessage>([
    { type: 'leave', lTime, node: unknownMember(dice), prune: dice.chance(0.5) },
    { type: 'join', lTime, node: name(dice) },
    {
      type: 'user-event',
      coalesce: dice.chance(0.5),
      lTime,
      name: dice.one(['consul:event:x', randomText(dice)]),
      payload,
    },
    query,
    { type: 'query-response', flags: number(dice), from: name(dice), id: number(dice), lTime, payload },
    {
      type: 'relay',
      address: address(dice),
      port: port(dice),
      name: name(dice),
      inner: encodeSerfMessage(query),
    },
  ]);
}

function randomState(dice: Dice): Uint8Array {
  const states: readonly RemoteState[] = ['alive', 'suspect', 'dead', 'left'];
  const nodes = Array.from({ length: dice.count(2000) }, () => ({
    address: address(dice),
    incarnation: incarnation(dice),
    meta: randomMeta(dice),
    name: name(dice),
    port: port(dice),
    state: dice.one(states),
    versions: VERSIONS,
  }));
  const userState = serfState.encode({
    eventLTime: lamport(dice),
    events: [{ events: [{ name: randomText(dice), payload: NO_BYTES }], lTime: lamport(dice) }],
    lTime: lamport(dice),
    leftMembers: [unknownMember(dice)],
    queryLTime: lamport(dice),
    statusLTimes: new Map([[name(dice), lamport(dice)]]),
  });
  return encodePushPull({ isJoin: dice.chance(0.5), nodes, userState });
}
