import { expect, test } from 'vitest';
import { createConsoleSink } from './console-sink.ts';

test('lines are dropped and counted while the output is not read', () => {
  const lines = [];
  const out = { writableLength: 17 << 20, write: (line) => lines.push(line) };
  const sink = createConsoleSink(out, { level: 'INFO', json: false, offsetMinutes: 0 });
  const log = (message) => sink.write({ timeMs: 0, level: 'ERROR', name: 'agent', message, fields: {} });
  sink.open();
  log('first');
  log('second');
  out.writableLength = 0;
  log('third');
  expect(lines).toEqual([expect.stringContaining('lines=2'), expect.stringContaining('third')]);
});
