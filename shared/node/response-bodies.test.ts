/** @module-tag unit-isolated */

import { randomBytes } from 'node:crypto';
import { EventEmitter } from 'node:events';
import { expect, onTestFinished, test } from 'vitest';
import { ledger } from '../load/ledger.ts';
import { limitMemory } from '../testing/memory.ts';
import {
  MAX_SLICE_BYTES,
  MIN_SLICE_BYTES,
  SMALL_SLICE_BYTES,
  socketSink,
  writeSlices,
} from './response-bodies.ts';

const BODY = randomBytes(600_000);

/** A connection that finishes a write when the test says so. */
function send(body: Buffer, encrypted = true) {
  const socket = Object.assign(new EventEmitter(), { destroyed: false }, encrypted && { encrypted });
  const slices = [];
  let finish = (): void => undefined;
  const sink = socketSink(socket, (slice, written) => {
    slices.push(slice);
    finish = written;
  });
  const sent = writeSlices(sink, body);
  const close = () => socket.emit('close');
  onTestFinished(close);
  return { slices, sent, close, finish: () => finish() };
}

test('readers of equal bodies share one, and a different body of that length stays apart', () => {
  const { fill, responseBytes } = limitMemory();
  fill();
  const before = responseBytes();
  const other = Buffer.from(BODY).fill(BODY.at(-1) ^ 1, BODY.length - 1);
  const readers = [send(BODY), send(Buffer.from(BODY)), send(other)];
  expect(readers.map(({ slices }) => slices[0].buffer === BODY.buffer)).toEqual([true, true, false]);
  expect(responseBytes() - before).toBe(2 * BODY.length);
});

test('TLS connections get large slices within a share, and the others progress with small ones', async () => {
  const { totalBytes } = limitMemory();
  const readers = Array.from({ length: 100 }, () => send(BODY));
  const sizes = readers.map(({ slices }) => slices[0].length);
  expect(sizes).toEqual([...Array(48).fill(MAX_SLICE_BYTES), ...Array(52).fill(SMALL_SLICE_BYTES)]);
  expect(totalBytes()).toBe(sizes.reduce((sum, size) => sum + size - MIN_SLICE_BYTES, BODY.length));
  const plain = send(BODY, false);
  expect(plain.slices[0].length).toBe(MAX_SLICE_BYTES);

  const last = readers.at(-1);
  for (let i = 0; i < 40; i++) last.finish();
  await last.sent;
  expect(Buffer.concat(last.slices).equals(BODY)).toBe(true);
  for (const { close } of [...readers, plain]) close();
  expect(totalBytes()).toBe(0);
});

test('in a nearly full process, no buffer grows', () => {
  limitMemory(100e6);
  const others = ledger.charge('connection', 80e6);
  expect(send(BODY).slices[0].length).toBe(MIN_SLICE_BYTES);
  others.release();
});
