import { expect, test } from 'vitest';
import { simulatedEnv } from '../testing/simulated-env.ts';
import { collectLines } from './line-buffer.ts';

function setUp() {
  const { clock } = simulatedEnv(1);
  const dropped: number[] = [];
  const written: string[] = [];
  const stream = { writableLength: 0, write: (text: string) => written.push(text) };
  return {
    clock,
    dropped,
    written,
    stream,
    sink: collectLines(stream, clock, (lines) => dropped.push(lines)),
  };
}

test('flushes batched lines after a delay or at the size threshold', () => {
  const { clock, sink, written } = setUp();
  sink.write('a\n');
  sink.write('b\n');
  expect(written).toEqual([]);
  clock.advance(200);
  expect(written).toEqual(['a\nb\n']);
  sink.write('x'.repeat(70_000));
  expect(written).toHaveLength(2);
  sink.write('c\n');
  sink.flush();
  expect(written.at(-1)).toBe('c\n');
  clock.advance(1000);
  expect(written).toHaveLength(3);
});

test('bounds the backlog of a slow stream and reports dropped lines', () => {
  const { dropped, sink, stream, written } = setUp();
  const line = `${'x'.repeat(999_999)}\n`;
  for (let i = 0; i < 10; i++) {
    sink.write(line);
    // The stream never drains.
    stream.writableLength = written.join('').length;
  }
  expect(written.join('').length).toBe(4_000_000);
  expect(dropped).toEqual([]);
  stream.writableLength = 0;
  sink.write('after\n');
  sink.flush();
  expect(written.at(-1)).toBe('after\n');
  expect(dropped).toEqual([6]);
});
