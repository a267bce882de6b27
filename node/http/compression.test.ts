import { gunzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { ChunkedBody, type JsonBody } from '../rpc/chunked-body.ts';
import { wholeText } from '../rpc/testing/read-body.ts';
import { acceptsGzip, gzipBody } from './compression.ts';

test.each([
  [undefined, false],
  ['gzip', true],
  ['deflate', false],
  ['gzip, deflate, br', true],
  ['GZIP', true],
  ['identity', false],
  ['gzip;q=0', false],
  ['deflate, gzip;q=0.5', true],
  ['*', false],
  ['notgzip', false],
])('acceptsGzip(%s)', (header, accepts) => {
  expect(acceptsGzip(header)).toBe(accepts);
});

function longText([first = '', ...rest]: string[]): ChunkedBody {
  return new ChunkedBody(Buffer.from(first), async () => {
    const next = rest.shift();
    return next === undefined ? undefined : Buffer.from(next);
  });
}

describe('gzipBody', () => {
  const unpacked = async (body: JsonBody | string) =>
    gunzipSync(await wholeText((await gzipBody(body)) ?? Buffer.alloc(0)));

  test.each([1400, 5000, 100_000])('round-trips %i bytes', async (length) => {
    const body = Buffer.alloc(length, 'abcdefg');
    expect((await unpacked(body)).equals(body)).toBe(true);
  });

  test('readers that start together share one compression', async () => {
    const body = Buffer.alloc(100_000, 'abcdefg');
    const [first, second] = await Promise.all([gzipBody(body), gzipBody(body)]);
    expect(first === second).toBe(true);
  });

  test.each([2000, 100_000])('the cached form of %i bytes retains no larger buffer', async (length) => {
    const packed = await gzipBody(Buffer.alloc(length, 'abcdefg'));
    expect(packed.buffer.byteLength).toBe(packed.length);
  });

  test('does not compress smaller bodies', () => {
    expect(gzipBody(Buffer.alloc(1399))).toBeUndefined();
    expect(gzipBody('ż'.repeat(699))).toBeUndefined();
  });

  test('encodes strings as UTF-8', async () => {
    expect((await unpacked('zażółć'.repeat(200))).toString()).toBe('zażółć'.repeat(200));
  });

  test.each([Buffer.alloc(40_000, 'x'), longText(['a', 'b'])])(
    'a shared body is compressed once',
    async (body) => {
      expect(await gzipBody(body)).toBe(await gzipBody(body));
    },
  );

  test('compresses a streamed body incrementally', async () => {
    const pieces = Array.from({ length: 50 }, (_, i) => String(i).repeat(10_000));
    expect((await unpacked(longText(pieces))).toString()).toBe(pieces.join(''));
  });

  test('fails the gzip stream when the source fails', async () => {
    const text = new ChunkedBody(Buffer.alloc(10_000), () => Promise.reject(new Error('lost')));
    await expect(unpacked(text)).rejects.toThrow('lost');
  });
});
