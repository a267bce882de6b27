/** The peer protocol round-trips every message and rejects malformed input. */

import { crc32 } from 'node:zlib';
import { describe, expect, it } from 'vitest';
import { SeededRandom } from '../../../shared/testing/simulated-env.ts';
import { FormatError } from '../bytes.ts';
import { encodePeers } from '../core/configuration.ts';
import { asIndex, asNodeId, asTerm, NO_BYTES } from '../core/entry.ts';
import { decodeMessages, encodeMessages, type WireMessage } from './codec.ts';

const peers = [{ id: asNodeId('a'), address: '10.0.0.1:8300', isVoter: true }];
const stamp = { round: 7, sentAtMs: 1234.5 };
const term = asTerm(9);

const MESSAGES: readonly WireMessage[] = [
  {
    kind: 'vote-request',
    term,
    isPreVote: true,
    isForced: false,
    lastIndex: asIndex(2 ** 53 - 1),
    lastTerm: asTerm(8),
  },
  { kind: 'vote-reply', term, isPreVote: false, granted: true },
  {
    kind: 'append',
    term,
    prevIndex: asIndex(4),
    prevTerm: asTerm(3),
    commitIndex: asIndex(4),
    stamp,
    entries: [
      { index: asIndex(5), term: asTerm(3), kind: 'command', data: new Uint8Array([1, 2, 3]) },
      { index: asIndex(6), term, kind: 'noop', data: NO_BYTES },
      { index: asIndex(7), term, kind: 'configuration', data: encodePeers(peers) },
    ],
  },
  {
    kind: 'append-reply',
    term,
    accepted: false,
    index: asIndex(4),
    hintIndex: asIndex(2),
    hintTerm: asTerm(1),
    stamp,
  },
  { kind: 'heartbeat', term, commitIndex: asIndex(3), stamp },
  { kind: 'heartbeat-reply', term, stamp },
  { kind: 'timeout-now', term, round: 5 },
  { kind: 'read-index', term, batch: 6 },
  { kind: 'read-index-reply', term, batch: 6, index: asIndex(7) },
  {
    kind: 'snapshot-chunk',
    term,
    transfer: 3,
    meta: { index: asIndex(5), term: asTerm(4), configurationIndex: asIndex(1), peers },
    size: 10,
    checksum: 0xffff_ffff,
    offset: 0,
    bytes: new Uint8Array([9, 9]),
  },
  { kind: 'snapshot-chunk-reply', term, transfer: 3, offset: -1 },
];

const encoded = (...messages: readonly WireMessage[]): Uint8Array =>
  new Uint8Array(Buffer.concat(encodeMessages(messages)));

/** Fixes up the checksum so that the payload gets decoded. */
function checked(payload: Uint8Array): Buffer {
  const bytes = Buffer.from(payload);
  bytes.writeUInt32BE(crc32(bytes.subarray(4)));
  return bytes;
}

describe('messages', () => {
  it.each(MESSAGES.map((message) => [message.kind, message] as const))('%s round-trips', (_kind, message) => {
    expect(decodeMessages(encoded(message))).toEqual([message]);
  });

  it('round-trip as a batch', () => {
    expect(decodeMessages(encoded(...MESSAGES))).toEqual(MESSAGES);
  });

  it.each([0, 1, 300_000])('does not copy a snapshot chunk of %i bytes', (size) => {
    const found = MESSAGES.find((message) => message.kind === 'snapshot-chunk');
    if (found?.kind !== 'snapshot-chunk') throw new Error('no piece of a snapshot');
    const chunk = { ...found, bytes: new SeededRandom(2).bytes(size) };
    expect(encodeMessages([chunk])[1]).toBe(chunk.bytes);
    expect(decodeMessages(encoded(chunk))).toEqual([chunk]);
  });

  it('rejects truncation at any offset, and trailing bytes', () => {
    for (const message of MESSAGES) {
      const payload = encoded(message);
      for (let size = 5; size < payload.length; size++)
        expect(() => decodeMessages(checked(payload.subarray(0, size)))).toThrow(FormatError);
      expect(() => decodeMessages(checked(Buffer.concat([payload, new Uint8Array(1)])))).toThrow(FormatError);
    }
  });

  it('rejects corrupted bytes', () => {
    const changed = encoded(MESSAGES[4] as WireMessage);
    changed[12] = (changed[12] ?? 0) ^ 1;
    expect(() => decodeMessages(changed)).toThrow('checksum does not match');
  });

  it('throws only FormatError on random input', () => {
    const random = new SeededRandom(1);
    for (let i = 0; i < 20_000; i++) {
      const noise = i % 2 === 0 ? random.bytes(4 + (i % 60)) : mutated(random, i);
      try {
        decodeMessages(i % 3 === 0 ? noise : checked(noise));
      } catch (error) {
        if (!(error instanceof FormatError)) expect.fail(String(error));
      }
    }
  });

  it("rejects entries whose terms decrease or exceed the sender's", () => {
    const append = MESSAGES[2] as WireMessage & { readonly kind: 'append' };
    const entry = { index: asIndex(5), term: asTerm(2), kind: 'noop', data: NO_BYTES } as const;
    expect(() => decodeMessages(encoded({ ...append, entries: [entry] }))).toThrow('entry of term 2');
    const late = { ...entry, term: asTerm(10) };
    expect(() => decodeMessages(encoded({ ...append, entries: [late] }))).toThrow('entry of term 10');
  });
});

function mutated(random: SeededRandom, i: number): Uint8Array {
  const bytes = encoded(MESSAGES[i % MESSAGES.length] as WireMessage);
  for (let k = 0; k < 3; k++) bytes[random.nextUint32() % bytes.length] = random.nextUint32() & 0xff;
  return bytes;
}
