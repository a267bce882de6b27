import { Readable } from 'node:stream';
import { expect, test } from 'vitest';
import { readJsonLines } from './response-body.ts';

const read = (chunks: Uint8Array[], maxLineBytes = 100) =>
  Array.fromAsync(readJsonLines(Readable.from(chunks), maxLineBytes));

test('reads JSON lines that are split at any byte', async () => {
  const bytes = Buffer.from('{"a":"é"}\n\n[1]\n');
  for (let at = 0; at <= bytes.length; at++)
    expect(await read([bytes.subarray(0, at), bytes.subarray(at)])).toEqual([{ a: 'é' }, [1]]);
});

test('rejects a line that is cut off or too long', async () => {
  await expect(read([Buffer.from('1\n2')])).rejects.toThrow('ended within an event');
  await expect(read([Buffer.from('123'), Buffer.from('456')], 5)).rejects.toThrow('exceeds 5 bytes');
});
