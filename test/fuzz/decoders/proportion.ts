/** Searches for inputs on which a decoder spends CPU time or memory far out of proportion to their size. */

import { GCProfiler, getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { Dice } from '../dice.ts';
import { bytesOf, type Decoder, repeat } from './decoder.ts';

const MAX_BYTES = 512 * 1024;
/**
 * The bounds. They are CPU time of this process, which other processes do not add to, and at least three times what the
 * slowest decoder needs on a busy machine.
 */
const BASE_MS = 1000;
const MS_PER_BYTE = 0.02;
const BASE_MEMORY_BYTES = 64 * 1024 * 1024;
const MEMORY_BYTES_PER_BYTE = 400;
/** Fractions of the largest size. Only an input that is costly at one size grows to the next. */
const SCALES = [1 / 64, 1 / 16, 1 / 4, 1];

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

interface Cost {
  readonly cpuMs: number;
  readonly memoryBytes: number;
}

/** @returns a description of each input that exceeds a bound three times in a row */
export async function findCostlyInputs(decoder: Decoder, seed: number, count: number): Promise<string[]> {
  const problems: string[] = [];
  for (let i = 0; i < count && problems.length < 3; i++) {
    const problem = await examine(decoder, (size) => grown(decoder, new Dice(seed * 1_000_003 + i), i, size));
    if (problem !== undefined) problems.push(`${decoder.name}, --seed ${seed}, input ${i}: ${problem}`);
  }
  return problems;
}

async function examine(decoder: Decoder, inputOf: (size: number) => Buffer): Promise<string | undefined> {
  const { encode = (input) => input, expandsToBytes = 0, maxBytes = MAX_BYTES } = decoder;
  const shareOf = ({ cpuMs, memoryBytes }: Cost, bytes: number): number =>
    Math.max(
      cpuMs / (BASE_MS + MS_PER_BYTE * (bytes + expandsToBytes)),
      memoryBytes / (BASE_MEMORY_BYTES + MEMORY_BYTES_PER_BYTE * (bytes + expandsToBytes)),
    );
  for (const scale of SCALES) {
    const plain = inputOf(Math.floor(maxBytes * scale));
    const input = Buffer.from(await encode(plain));
    let cost = await measure(decoder, input);
    for (let left = 2; shareOf(cost, input.length) > 1; left--) {
      if (left === 0) return describe(plain, input.length, cost);
      collectGarbage();
      cost = await measure(decoder, input, collectGarbage);
    }
    // Even quadratic growth would stay below the bound.
    if (shareOf(cost, input.length / scale) < scale ** 2) break;
  }
  return undefined;
}

/** Memory is the largest growth that survived a collection, or that remains at the end. */
async function measure({ decode }: Decoder, input: Buffer, atEnd = (): void => undefined): Promise<Cost> {
  const heldBytes = (): number => {
    const { external_memory, used_heap_size } = getHeapStatistics();
    return used_heap_size + external_memory;
  };
  const profiler = new GCProfiler();
  const before = { bytes: heldBytes(), cpu: process.cpuUsage() };
  profiler.start();
  const kept: unknown[] = [];
  try {
    kept.push(await decode(input));
  } catch {
    // Most inputs are invalid. Only the cost counts here.
  }
  // System time is excluded, because it includes page faults under memory pressure.
  const cpuMs = process.cpuUsage(before.cpu).user / 1000;
  const survived = profiler
    .stop()
    .statistics.map(({ afterGC: { heapStatistics: heap } }) => heap.usedHeapSize + heap.externalMemory);
  atEnd();
  const memoryBytes = Math.max(heldBytes(), ...survived) - before.bytes;
  kept.pop();
  return { cpuMs, memoryBytes };
}

/** The first inputs are the shapes, each several times. The others repeat one or two parts of a sample. */
function grown(
  { fragments = [], samples, shapes = [] }: Decoder,
  dice: Dice,
  turn: number,
  size: number,
): Buffer {
  const shape = turn < 2 * shapes.length || turn % 4 === 0 ? shapes[turn % shapes.length] : undefined;
  if (shape !== undefined) return bytesOf(shape(dice, size));
  const sample = bytesOf(dice.one(samples)).toString('latin1');
  const [first = 0, second = 0] = [dice.below(sample.length + 1), dice.below(sample.length + 1)].sort(
    (a, b) => a - b,
  );
  const partAt = (at: number): string =>
    fragments.length > 0 && dice.chance(0.6)
      ? dice.one(fragments)
      : sample.slice(at, at + 1 + dice.below(dice.one([1, 3, 12, 60])));
  const [opening, closing] = [partAt(first), dice.chance(0.5) ? partAt(second) : ''];
  const sizeOf = (part: string): number =>
    (size * part.length) / Math.max(1, opening.length + closing.length);
  return bytesOf(
    sample.slice(0, first) +
      repeat(opening, sizeOf(opening)) +
      sample.slice(first, second) +
      repeat(closing, sizeOf(closing)) +
      sample.slice(second),
  );
}

function describe(plain: Buffer, bytes: number, { cpuMs, memoryBytes }: Cost): string {
  const outline = [0, plain.length >> 2, plain.length - (plain.length >> 2), Math.max(0, plain.length - 60)]
    .map((at) => JSON.stringify(plain.toString('latin1', at, at + 60)))
    .join(' … ');
  return `${bytes} bytes took ${Math.round(cpuMs)} ms and ${Math.round(memoryBytes / 2 ** 20)} MiB: ${outline}`;
}
