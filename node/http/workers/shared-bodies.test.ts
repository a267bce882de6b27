import { expect, test } from 'vitest';
import { sharedBodies } from './shared-bodies.ts';

test('equal bodies share one buffer of their exact size', () => {
  const shared = sharedBodies();
  const came = (byte: number) => new Uint8Array(1_000_000).fill(byte).subarray(5, 10_005);
  const first = shared(came(1));
  expect(first).toEqual(came(1));
  expect(first.buffer.byteLength).toBe(10_000);
  expect(shared(came(1))).toBe(first);
  expect(shared(came(2))).toEqual(came(2));
});
