/**
 * Generates RPC port inputs, with or without the gossip key: calls, snapshots, Raft messages and malformed
 * frames.
 */

import { gzipSync } from 'node:zlib';
import { asIndex, asNodeId, asTerm, type LogEntry } from '../../node/raft/core/entry.ts';
import { encodeMessages, type WireMessage } from '../../node/raft/transport/codec.ts';
import { ConnectionPool } from '../../node/rpc/connection-pool.ts';
import { isEndpoint } from '../../node/rpc/endpoint.ts';
import * as declared from '../../node/rpc/endpoints.ts';
import { packRequest, requestOf } from '../../node/rpc/messages.ts';
import { type RpcNetwork, tcpNetwork } from '../../node/rpc/network.ts';
import { secureNetwork } from '../../node/rpc/secure-network.ts';
import { encodeCommand } from '../../node/server/commands/commands.ts';
import { realEnv } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import { FrameWriter, KIND } from '../../shared/wire/frames.ts';
import type { Stream } from '../../shared/wire/stream.ts';
import { deadline, destroyAtDeadline } from '../timing.ts';
import type { Dice } from './dice.ts';
import type { Input } from './input.ts';
import { inRequest, MSGPACK_SHAPES } from './msgpack-inputs.ts';
import { randomJson, randomText, randomValue } from './values.ts';

export const ENDPOINTS = Object.values<unknown>(declared).filter(isEndpoint);
/** Keyring operations are excluded, because they change the cluster's encryption keys. */
const FUZZED_ENDPOINTS = ENDPOINTS.filter(({ name }) => name !== 'Internal.KeyringOperation');
const TIMEOUT_MS = 300;
const NO_BYTES = new Uint8Array(0);
const KINDS = Object.values(KIND);
/** A decompression bomb. */
const BOMB = gzipSync(Buffer.alloc(64 * 1024 * 1024));
/** MessagePack headers that nest or that declare huge lists and maps. */
const CLAIMS = [
  'dd7fffffff',
  'dd01fffffe',
  'df7fffffff',
  'dc7fff',
  'de7fff',
  '91',
  '81a161',
  'c7ff05',
  'c9ffffffff01',
];

export interface RpcTarget {
  readonly port: number;
  /** Node ID of the server. */
  readonly serverId: string;
  readonly token: string;
  readonly gossipKey: Uint8Array;
  /** A snapshot archive of the server's state. */
  readonly archive: Uint8Array;
}

export function rpcInputs({
  archive,
  gossipKey,
  port,
  serverId,
  token,
}: RpcTarget): (dice: Dice, turn: number) => Input {
  const address = `127.0.0.1:${port}`;
  const member = networkOf(gossipKey);
  const pools = new Map<RpcNetwork, ConnectionPool>(
    [member, tcpNetwork].map((each) => [each, new ConnectionPool(realEnv, each)]),
  );
  const networkFor = (dice: Dice): RpcNetwork => (dice.chance(0.9) ? member : tcpNetwork);

  const rpcInput = (dice: Dice, what: string, body: Uint8Array): Input => {
    const pool = pools.get(networkFor(dice)) as ConnectionPool;
    return {
      what,
      send: () => pool.request(address, '', body, deadline(TIMEOUT_MS)).then(() => '', messageOf),
    };
  };

  const call = (dice: Dice, turn: number): Input => {
    const endpoint = FUZZED_ENDPOINTS[turn % FUZZED_ENDPOINTS.length] as (typeof FUZZED_ENDPOINTS)[number];
    const args = randomValue(dice, endpoint.args, { isJson: false, mutationRate: dice.one([0, 0, 0.05]) });
    const kind = endpoint.kind === 'write' ? 'write' : dice.one(['read', 'json'] as const);
    const options = {
      datacenter: dice.chance(0.95) ? '' : randomText(dice),
      token: dice.chance(0.9) ? token : randomText(dice),
      consistency: dice.one(['default', 'stale', 'consistent'] as const),
      maxStaleMs: dice.chance(0.1) ? dice.one([0, 1, 1e300]) : undefined,
      minIndex: dice.chance(0.05) ? dice.one([1, 5, 1e6, 1e300]) : 0,
      waitMs: dice.one([0, 1, 100, 1e12]),
      ...(dice.chance(0.02) && { requestId: randomText(dice) }),
    };
    const request = packRequest(requestOf(kind, endpoint.name, args, options, dice.chance(0.2)));
    const bytes = dice.chance(0.1) ? dice.damaged(request) : request;
    return rpcInput(dice, `${endpoint.name} ${show(args)} ${show(options)}`, bytes);
  };

  const claim = (dice: Dice): Input => {
    const nested = Array.from({ length: dice.count(20_000) + 1 }, () => dice.one(CLAIMS)).join('');
    const bytes = Buffer.from(dice.one(['', '9b00', '9b00a16ac0']) + nested, 'hex');
    return rpcInput(dice, `msgpack ${bytes.toString('hex').slice(0, 200)}`, bytes);
  };

  const extensions = (dice: Dice): Input => {
    const bytes = inRequest(dice.one(MSGPACK_SHAPES)(dice, dice.one([300, 3000, 30_000])));
    return rpcInput(dice, `msgpack ${bytes.toString('hex').slice(0, 200)}`, bytes);
  };

  const snapshot = (dice: Dice): Input => {
    const kind = dice.one(['save', 'restore', 'restore', randomText(dice)]);
    const head = new URLSearchParams({ kind, dc: '', token, stale: 'true', forwarded: 'true' }).toString();
    const content = dice.one([archive, dice.damaged(archive), BOMB, dice.bytes(100)]);
    return {
      what: `snapshot ${kind} of ${content.length} bytes`,
      send() {
        const pool = pools.get(member) as ConnectionPool;
        const upload = (stream: Stream) => void stream.writeAll([content]);
        return pool.request(address, head, NO_BYTES, deadline(5000), upload).then(() => '', messageOf);
      },
    };
  };

  /** Opens a new connection and sends a hello followed by arbitrary frames. */
  const frames = (dice: Dice, what: string, hello: object, write: (frames: FrameWriter) => void): Input => {
    const writer = new FrameWriter();
    writer.frame(KIND.hello, Buffer.from(JSON.stringify(hello)));
    const greeting = Buffer.concat(writer.take());
    write(writer);
    const rest = Buffer.concat(writer.take());
    const bytes = Buffer.concat([greeting, dice.chance(0.2) ? dice.damaged(rest) : rest]);
    const network = networkFor(dice);
    return {
      what,
      send: () =>
        new Promise((resolve) => {
          const socket = network.connect('127.0.0.1', port);
          destroyAtDeadline(socket, TIMEOUT_MS / 3);
          socket.on('error', () => undefined);
          socket.on('data', () => undefined);
          socket.on('close', () => resolve(''));
          socket.write(bytes);
        }),
    };
  };

  const broken = (dice: Dice): Input =>
    frames(
      dice,
      'frames',
      { service: dice.one(['rpc', 'raft', 'http', 'x']), from: serverId, to: serverId },
      (writer) => {
        for (let left = dice.count(3000); left >= 0; left--) {
          const [stream, kind, body] = [dice.below(4), dice.one(KINDS), dice.bytes(dice.below(20))];
          const [status, size] = [dice.one([0, 0, 200]), dice.one([0, 1, 2 ** 31, 2 ** 32 - 1])];
          dice.one([
            () => writer.head(stream, dice.chance(0.5), status, '', body, body.length),
            () => writer.data(stream, dice.chance(0.5), body),
            () => writer.number(kind, stream, size),
            () => writer.frame(kind, body),
          ])();
        }
      },
    );

  const raft = (dice: Dice): Input => {
    const messages = Array.from({ length: dice.count() + 1 }, () => randomMessage(dice));
    const hello = {
      service: 'raft',
      from: dice.chance(0.9) ? serverId : randomText(dice),
      to: serverId,
      address,
    };
    return frames(dice, `Raft ${show(messages)}`, hello, (writer) =>
      writer.frame(KIND.message, ...encodeMessages(messages)),
    );
  };

  return (dice, turn) =>
    turn % 2 === 0 ? call(dice, turn / 2) : dice.one([claim, extensions, snapshot, broken, raft])(dice);
}

/** A network that authenticates with the gossip key, like a cluster member. */
export function networkOf(gossipKey: Uint8Array): RpcNetwork {
  const tlsPolicy = {
    authorities: [],
    serverAuthorities: [],
    own: undefined,
    limits: {},
    verifyIncoming: false,
    verifyOutgoing: false,
    verifyServerHostname: false,
  };
  return secureNetwork({
    clock: realEnv.clock,
    tlsProfile: () => tlsPolicy,
    gossipKeys: () => [gossipKey],
    usesGossipKey: true,
    datacenterOf: () => 'dc1',
    domain: 'consul.',
    handshakeTimeoutMs: 5000,
  });
}

function randomMessage(dice: Dice): WireMessage {
  const number = () => dice.one([0, 1, 2, 3, 10, 100, 2 ** 24, 2 ** 53 - 1]);
  const [index, term, bool] = [() => asIndex(number()), () => asTerm(number()), () => dice.chance(0.5)];
  const stamp = () => ({ round: number(), sentAtMs: number() });
  const peers = [{ id: asNodeId(randomText(dice)), address: randomText(dice), isVoter: bool() }];
  const entry = (): LogEntry => ({
    index: index(),
    term: term(),
    kind: dice.one(['command', 'noop', 'configuration']),
    data: dice.one([dice.bytes(9), encodeCommand({ type: randomText(dice), x: randomJson(dice) }), NO_BYTES]),
  });
  return dice.one<() => WireMessage>([
    () => ({
      kind: 'vote-request',
      term: term(),
      isPreVote: bool(),
      isForced: bool(),
      lastIndex: index(),
      lastTerm: term(),
    }),
    () => ({ kind: 'vote-reply', term: term(), isPreVote: bool(), granted: bool() }),
    () => ({
      kind: 'append',
      term: term(),
      prevIndex: index(),
      prevTerm: term(),
      commitIndex: index(),
      stamp: stamp(),
      entries: Array.from({ length: dice.count(100) }, entry),
    }),
    () => ({
      kind: 'append-reply',
      term: term(),
      accepted: bool(),
      index: index(),
      hintIndex: index(),
      hintTerm: term(),
      stamp: stamp(),
    }),
    () => ({ kind: 'heartbeat', term: term(), commitIndex: index(), stamp: stamp() }),
    () => ({ kind: 'heartbeat-reply', term: term(), stamp: stamp() }),
    () => ({ kind: 'timeout-now', term: term(), round: number() }),
    () => ({ kind: 'read-index', term: term(), batch: number() }),
    () => ({ kind: 'read-index-reply', term: term(), batch: number(), index: index() }),
    () => ({
      kind: 'snapshot-chunk',
      term: term(),
      transfer: number(),
      meta: { index: index(), term: term(), configurationIndex: index(), peers },
      size: number(),
      checksum: number(),
      offset: number(),
      bytes: dice.bytes(dice.below(100)),
    }),
    () => ({ kind: 'snapshot-chunk-reply', term: term(), transfer: number(), offset: dice.one([-1, 0, 5]) }),
  ])();
}

const show = (value: unknown) =>
  JSON.stringify(value, (_, each) => (typeof each === 'bigint' ? `${each}n` : each))?.slice(0, 1000);
