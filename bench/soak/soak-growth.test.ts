import { expect, test } from 'vitest';
import { growthOf, type Resource, type Sample } from './soak-growth.ts';

/** Samples a 30-minute run every 10 seconds. */
function growing(resource: Resource, usageAt: (seconds: number) => number): Resource[] {
  const rest = { 'heap, MiB': 1, 'buffers, MiB': 1, 'RSS, MiB': 1, descriptors: 1, 'disk, MiB': 1, files: 1 };
  const samples: Sample[] = Array.from({ length: 180 }, (_, i) => ({
    progress: i / 180,
    usage: { ...rest, [resource]: usageAt(10 * i) },
  }));
  return growthOf(samples).flatMap((growth) => (growth.isFlat ? [] : [growth.resource]));
}

const sawtooth = (seconds: number): number => ((seconds % 173) / 173) * 6;

test('accepts compaction cycles and a cache that fills during the warm-up', () => {
  expect(growing('heap, MiB', (s) => sawtooth(s) + Math.min(s, 930) / 20)).toEqual([]);
});

test('detects a leak that is smaller than the compaction cycle', () => {
  expect(growing('heap, MiB', (s) => sawtooth(s) + (s * 3) / 1024)).toEqual(['heap, MiB']);
});

test('detects one leaked descriptor per minute', () => {
  expect(growing('descriptors', (s) => Math.floor(s / 60))).toEqual(['descriptors']);
});

test('rejects a run without samples', () => {
  expect(() => growthOf([])).toThrow('too short');
});
