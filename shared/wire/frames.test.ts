import { validateHeaderValue } from 'node:http';
import { describe, expect, test } from 'vitest';
import { simulatedEnv } from '../testing/simulated-env.ts';
import {
  FrameReader,
  FrameWriter,
  KIND,
  MAX_BODY_BYTES,
  MAX_HEAD_BYTES,
  MAX_MESSAGE_BYTES,
  readData,
  readHead,
  readNumber,
  WireError,
} from './frames.ts';
import { headText, parseHeaders } from './http.ts';

const NAMES = new Map(Object.entries(KIND).map(([name, kind]) => [kind as number, name]));

/** Records each frame as a line. */
function transcript(isGreeted = true): { lines: string[]; reader: FrameReader } {
  const lines: string[] = [];
  const reader = new FrameReader((kind, stream, bytes, at, end) => {
    lines.push([NAMES.get(kind), stream, ...contentOf(kind, bytes, at, end)].join(' | '));
  });
  reader.isHandshakeComplete = isGreeted;
  return { lines, reader };
}

function contentOf(kind: number, bytes: Buffer, at: number, end: number): unknown[] {
  if (kind === KIND.head) {
    const { body, head, isEnd, status } = readHead(bytes, at, end);
    return [isEnd, status, head, body];
  }
  if (kind === KIND.data) {
    const { body, isEnd } = readData(bytes, at, end);
    return [isEnd, body];
  }
  if (kind === KIND.window || kind === KIND.reset) return [readNumber(bytes, at, end)];
  return [bytes.subarray(at, end)];
}

function written(write: (frames: FrameWriter) => void): Buffer {
  const frames = new FrameWriter();
  write(frames);
  return Buffer.concat(frames.take());
}

const LONG = 'x'.repeat(10_000);
const GET = headText(['GET', '/v1/kv/a?x=1', 'Accept', '*/*', 'X-Umlaut', '\u00fc']);

function writeOneOfEach(frames: FrameWriter): void {
  frames.frame(KIND.hello, Buffer.from('{}'));
  frames.head(1, true, 0, GET, '', 0);
  frames.head(3, false, 0, headText(['PUT', '/v1/kv/b']), Buffer.from(LONG), LONG.length);
  frames.data(3, true, Buffer.from('rest'));
  frames.head(1, true, 200, headText(['X-Consul-Index', '7']), 'text: \u00fc', 8);
  frames.head(3, false, 404, '', '', 0);
  frames.data(3, true, new Uint8Array(0));
  frames.number(KIND.window, 3, 65_536);
  frames.number(KIND.reset, 5, 2);
  frames.frame(KIND.message, Buffer.from('one, '), Buffer.from(LONG), Buffer.from(' two'));
  frames.frame(KIND.ping);
  frames.frame(KIND.pong);
  frames.frame(KIND.leave);
}

const ONE_OF_EACH = [
  'hello | 0 | {}',
  'head | 1 | true | 0 | GET\n/v1/kv/a?x=1\nAccept\n*/*\nX-Umlaut\n\u00fc | ',
  `head | 3 | false | 0 | PUT\n/v1/kv/b | ${LONG}`,
  'data | 3 | true | rest',
  'head | 1 | true | 200 | X-Consul-Index\n7 | text: \u00fc',
  'head | 3 | false | 404 |  | ',
  'data | 3 | true | ',
  'window | 3 | 65536',
  'reset | 5 | 2',
  `message | 0 | one, ${LONG} two`,
  'ping | 0 | ',
  'pong | 0 | ',
  'leave | 0 | ',
];

describe('frames', () => {
  test('round-trip', () => {
    const { lines, reader } = transcript();
    reader.push(written(writeOneOfEach));
    expect(lines).toEqual(ONE_OF_EACH);
  });

  test.each([1, 2, 3, 8, 9, 10, 100, 4096])('round-trip in chunks of %i bytes', (size) => {
    const { lines, reader } = transcript();
    const bytes = written(writeOneOfEach);
    for (let at = 0; at < bytes.length; at += size) reader.push(bytes.subarray(at, at + size));
    expect(lines).toEqual(ONE_OF_EACH);
  });

  test('round-trip in chunks of random sizes', () => {
    const { random } = simulatedEnv(7);
    for (let round = 0; round < 200; round++) {
      const { lines, reader } = transcript();
      const bytes = written(writeOneOfEach);
      for (let at = 0; at < bytes.length;) {
        const size = 1 + Math.floor(random.next() ** 4 * 6000);
        reader.push(bytes.subarray(at, at + size));
        at += size;
      }
      expect(lines).toEqual(ONE_OF_EACH);
    }
  });

  test('a long body is not copied, a short one is', () => {
    const frames = new FrameWriter();
    const long = Buffer.alloc(MAX_BODY_BYTES, 'l');
    const short = Buffer.from('short');
    frames.head(1, true, 200, '', long, long.length);
    frames.head(3, true, 200, '', short, short.length);
    const pieces = frames.take();
    expect(pieces).toContain(long);
    expect(pieces).toHaveLength(3);
    expect(frames.take()).toEqual([]);
  });

  test('interleaved writers keep their frames apart, at any size', () => {
    const { random } = simulatedEnv(3);
    const peers = [0, 1, 2].map(() => ({ frames: new FrameWriter(), expected: [], ...transcript() }));
    const flush = ({ frames, reader }) => reader.push(Buffer.concat(frames.take()));
    for (let i = 0; i < 2000; i++) {
      const peer = peers[Math.floor(random.next() * peers.length)];
      const body = String(i % 10).repeat(2 ** (random.next() * 17) - 1);
      peer.frames.head(i, true, 200, `N\n${i}`, i % 2 === 0 ? body : Buffer.from(body), body.length);
      peer.expected.push(`head | ${i} | true | 200 | N\n${i} | ${body}`);
      if (random.next() < 0.1) flush(peer);
    }
    for (const peer of peers) {
      flush(peer);
      expect(peer.lines).toEqual(peer.expected);
    }
  });

  test.each([0, 4093, 4094, 20_000])('a head keeps a value of %i characters', (length) => {
    const headers = ['N', 'ü'.repeat(length)];
    expect(parseHeaders(headText(headers))).toEqual(headers);
  });

  test('a head accepts exactly the characters that node:http accepts', () => {
    const accepted = (validate) =>
      Array.from({ length: 0x120 }, (_, code) => String.fromCharCode(code)).filter((character) => {
        try {
          validate(character);
          return true;
        } catch {
          return false;
        }
      });
    expect(accepted((value) => headText(['N', value]))).toEqual(
      accepted((value) => validateHeaderValue('N', value)),
    );
  });

  test('taken frames are not modified by later writes', () => {
    // Writers allocate from the same buffer pool.
    const writers = [new FrameWriter(), new FrameWriter()];
    const taken: string[] = [];
    const kept: (readonly Uint8Array[])[] = [];
    for (let i = 0; i < 3000; i++) {
      for (const frames of writers) frames.head(i, true, 200, `X-N\n${i}`, `body ${i}`, `body ${i}`.length);
      for (const frames of writers) {
        const pieces = frames.take();
        kept.push(pieces);
        taken.push(Buffer.concat(pieces).toString('latin1'));
      }
    }
    expect(kept.map((pieces) => Buffer.concat(pieces).toString('latin1'))).toEqual(taken);
  });
});

describe('invalid input', () => {
  const frame = (kind: number, payload: number[], length = payload.length) =>
    Buffer.from(
      [0, 0, 0, 0, kind, 0, 0, 0, 1, ...payload].map((byte, i) =>
        i < 4 ? (length >>> (24 - 8 * i)) & 255 : byte,
      ),
    );

  test.each([
    ['a frame beyond all bounds', frame(KIND.data, [], MAX_HEAD_BYTES + MAX_BODY_BYTES + 8)],
    ['a message beyond all bounds', frame(KIND.message, [], MAX_MESSAGE_BYTES + 1)],
    ['a reset without its reason', frame(KIND.reset, [])],
    ['a number of three bytes', frame(KIND.window, [0, 0, 1])],
    ['unknown flags', frame(KIND.data, [2])],
    ['data without flags', frame(KIND.data, [])],
    ['a request without its head', frame(KIND.head, [1, 0, 0])],
    ['a head longer than its frame', frame(KIND.head, [1, 0, 0, 0, 0, 0, 9, 65])],
    ['a head of four gigabytes', frame(KIND.head, [1, 0, 0, 255, 255, 255, 255, 65])],
  ])('%s', (_label, bytes) => {
    expect(() => transcript().reader.push(bytes)).toThrow(WireError);
  });

  test('rejects a body above the frame limit', () => {
    const frames = new FrameWriter();
    frames.head(1, true, 0, '', Buffer.alloc(MAX_BODY_BYTES + 1), MAX_BODY_BYTES + 1);
    expect(() => transcript().reader.push(Buffer.concat(frames.take()))).toThrow(WireError);
  });

  test('rejects large frames before the handshake', () => {
    expect(() => transcript(false).reader.push(frame(KIND.head, [], 5000))).toThrow(WireError);
    expect(() => transcript(false).reader.push(Buffer.from('GET / HTTP/1.1\r\n'))).toThrow(WireError);
  });

  test('does not allocate memory for a declared length', () => {
    const before = process.memoryUsage().arrayBuffers;
    const { reader } = transcript();
    reader.push(frame(KIND.message, [], MAX_MESSAGE_BYTES));
    expect(process.memoryUsage().arrayBuffers - before).toBeLessThan(MAX_MESSAGE_BYTES / 4);
  });

  test('random bytes throw only WireError', () => {
    const { random } = simulatedEnv(11);
    let refused = 0;
    for (let round = 0; round < 2000; round++) {
      const bytes = Buffer.from(random.bytes(1 + Math.floor(random.next() * 60)));
      // Use a plausible length half of the time, so that the frame kinds are exercised.
      if (random.next() < 0.5) bytes.fill(0, 0, Math.min(3, bytes.length));
      if (random.next() < 0.5 && bytes.length > 4) bytes[4] = 1 + Math.floor(random.next() * 9);
      try {
        transcript().reader.push(bytes);
      } catch (error) {
        expect(error).toBeInstanceOf(WireError);
        refused++;
      }
    }
    expect(refused).toBeGreaterThan(500);
  });

  test('corrupted frames throw only WireError', () => {
    const { random } = simulatedEnv(13);
    const good = written(writeOneOfEach);
    for (let round = 0; round < 2000; round++) {
      const bytes = Buffer.from(good);
      for (let n = 0; n < 3; n++) bytes[Math.floor(random.next() * 200)] = Math.floor(random.next() * 256);
      try {
        transcript().reader.push(bytes);
      } catch (error) {
        expect(error).toBeInstanceOf(WireError);
      }
    }
  });
});

describe('HTTP heads', () => {
  test.each(['a\nb', 'a\rb', 'a\0b', '\u0100', '\u{1f600}'])('reject %j', (part) => {
    expect(() => headText(['GET', '/', 'X', part])).toThrow(WireError);
    expect(() => headText(['GET', part])).toThrow(WireError);
  });

  test('parse to lists and require a value for every name', () => {
    expect(parseHeaders('')).toEqual([]);
    expect(parseHeaders('A\n1\nB\n')).toEqual(['A', '1', 'B', '']);
    expect(() => parseHeaders('A\n1\nB')).toThrow(WireError);
  });
});
