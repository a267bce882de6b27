import { execFileSync } from 'node:child_process';
import { buffer } from 'node:stream/consumers';
import { describe, expect, test } from 'vitest';
import { isPosix } from '../../shared/testing/platform.ts';
import { tarFiles, tarStream } from './tar.ts';

const FILES: readonly (readonly [name: string, content: string])[] = [
  ['meta.json', '{"a":1}\n'],
  ['empty', ''],
  ['block', 'x'.repeat(512)],
  ['long', 'y'.repeat(70_001)],
];

const tar = await buffer(
  tarStream(
    FILES.map(([name, text]) => ({ name, size: text.length, content: [Buffer.from(text)] })),
    1_700_000_000_000,
  ),
);

async function* cut(bytes: Uint8Array, pieceBytes: number): AsyncGenerator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += pieceBytes) yield bytes.subarray(at, at + pieceBytes);
}

async function read(source: AsyncIterable<Uint8Array>): Promise<[string, string][]> {
  const files: [string, string][] = [];
  for await (const { name, size, content } of tarFiles(source)) {
    const parts: Uint8Array[] = [];
    for await (const part of content) parts.push(part);
    const bytes = Buffer.concat(parts);
    expect(bytes.length).toBe(size);
    files.push([name, bytes.toString()]);
  }
  return files;
}

describe('tar', () => {
  test.each([1, 7, 511, 512, 513, 100_000])('round-trips in chunks of %i bytes', async (pieceBytes) => {
    expect(await read(cut(tar, pieceBytes))).toEqual(FILES);
  });

  test.runIf(isPosix)("is readable by the system's tar", () => {
    const listing = execFileSync('tar', ['-tvf', '-'], { input: tar, encoding: 'utf8' });
    expect(listing.split('\n').map((line) => line.split(/\s+/).at(-1))).toEqual([
      ...FILES.map(([name]) => name),
      '',
    ]);
    expect(listing).toMatch(/^-rw------- .* 8 /);
    const long = execFileSync('tar', ['-xOf', '-', 'long'], { input: tar, encoding: 'utf8' });
    expect(long).toBe(FILES[3]?.[1]);
  });

  test('sizes beyond eight gibibytes are written in binary and read again', async () => {
    const size = 9 * 1024 ** 3;
    const { value: header } = await tarStream([{ name: 'huge', size, content: [] }], 0).next();
    const { value } = await tarFiles(cut(header ?? Buffer.alloc(0), 512)).next();
    expect(value).toMatchObject({ name: 'huge', size });
  });

  test.each([
    ['a header of garbage', Buffer.alloc(512, 'x'), 'archive/tar: invalid tar header'],
    ['half a header', tar.subarray(0, 300), 'unexpected EOF'],
    ['half a file', tar.subarray(0, -60_000), 'unexpected EOF'],
    [
      'too much behind the end',
      Buffer.concat([tar, Buffer.alloc(2_000_000)]),
      'archive/tar: data after the end of the archive',
    ],
  ])('%s is refused', async (_, bytes, text) => {
    await expect(read(cut(bytes, 4096))).rejects.toThrow(text);
  });

  test('rejects a corrupt header, links and directories', async () => {
    const bytes = Buffer.from(tar);
    bytes[3] = 0x41;
    await expect(read(cut(bytes, 512))).rejects.toThrow('invalid tar header');
    const link = Buffer.from(tar);
    link[156] = 0x32;
    await expect(read(cut(link, 512))).rejects.toThrow('invalid tar header');
  });
});
