import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { createLogger, type LogRecord } from '../../../shared/log.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { createConsoleSink } from './console-sink.ts';
import { createFileSink, type FileSinkOptions } from './file-sink.ts';
import { createMonitorSink } from './monitor-sink.ts';

let folder: string;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'log-sinks-'));
});
afterEach(() => rmSync(folder, { recursive: true }));

const fileOptions = (over: Partial<FileSinkOptions> = {}): FileSinkOptions => ({
  path: join(folder, 'consul.log'),
  level: 'INFO',
  json: false,
  offsetMinutes: 0,
  rotateDurationMs: 24 * 3_600_000,
  rotateBytes: 0,
  rotateMaxFiles: 0,
  ...over,
});

test('the console writes the lines of a turn together, and a warning at once', async () => {
  const writes = [];
  const out = { write: (text) => writes.push(text.match(/\w+$/gm)) };
  const sink = createConsoleSink(out, { level: 'INFO', json: false, offsetMinutes: 0 });
  const log = createLogger('agent', [sink], () => 0);
  sink.open();
  log.info('a');
  log.warn('b');
  log.info('c');
  log.info('d');
  expect(writes.splice(0)).toEqual([['a', 'b']]);
  await Promise.resolve();
  expect(writes).toEqual([['c', 'd']]);
});

test('the console buffers records until the banner is printed', async () => {
  let printed = '';
  const out = new Writable({
    write(chunk, _, done) {
      printed += String(chunk);
      done();
    },
  });
  const sink = createConsoleSink(out, { level: 'INFO', json: false, offsetMinutes: 0 });
  const log = createLogger('agent', [sink], () => 0);
  log.info('early');
  expect(printed).toBe('');
  sink.open();
  log.debug('unwanted');
  sink.setLevel('DEBUG');
  log.debug('wanted');
  await Promise.resolve();
  expect(printed).toBe(
    '1970-01-01T00:00:00.000Z [INFO]  agent: early\n1970-01-01T00:00:00.000Z [DEBUG] agent: wanted\n',
  );
});

test('the log file keeps its name and honors the size, age and count limits', () => {
  const clock = new SimulatedClock();
  writeFileSync(join(folder, 'consul-other.log'), "another program's");
  const sink = createFileSink(fileOptions({ rotateBytes: 60, rotateMaxFiles: 1 }), clock);
  const log = createLogger('agent', [sink], () => clock.nowMs());
  for (let i = 0; i < 4; i++) {
    log.info(`message number ${i}`);
    clock.advance(1000);
  }
  sink.close();
  const files = readdirSync(folder).sort();
  expect(files).toEqual([expect.stringMatching(/^consul-\d{7,}\.log$/), 'consul-other.log', 'consul.log']);
  expect(readFileSync(join(folder, 'consul.log'), 'utf8')).toContain('[INFO]  agent: message number 3\n');
  expect(readFileSync(join(folder, files[0] ?? ''), 'utf8')).toContain('message number 1\n');
});

test('a restarted agent appends to the file and counts its existing size', () => {
  writeFileSync(join(folder, 'consul.log'), 'of yesterday, and long enough\n');
  const clock = new SimulatedClock();
  const sink = createFileSink(fileOptions({ rotateBytes: 60 }), clock);
  const log = createLogger('agent', [sink], () => clock.nowMs());
  for (const text of ['first', 'second']) log.info(text);
  sink.close();
  const old = readdirSync(folder).find((name) => name !== 'consul.log') ?? '';
  expect(readFileSync(join(folder, old), 'utf8')).toMatch(/^of yesterday.*\n.*first\n$/);
});

test('rotates after one day, even if the clock is set back', () => {
  const clock = new SimulatedClock();
  const sink = createFileSink(fileOptions(), clock);
  const log = createLogger('agent', [sink], () => clock.nowMs());
  log.info('today');
  clock.jump(-3_600_000);
  clock.advance(24 * 3_600_000);
  log.info('tomorrow');
  sink.close();
  expect(readdirSync(folder)).toHaveLength(2);
});

test.skipIf(process.platform !== 'linux')('survives a full disk and a deleted directory', () => {
  symlinkSync('/dev/full', join(folder, 'consul.log'));
  const clock = new SimulatedClock();
  const sink = createFileSink(fileOptions(), clock);
  const log = createLogger('agent', [sink], () => clock.nowMs());
  log.info('lost');
  rmSync(folder, { recursive: true });
  clock.advance(24 * 3_600_000);
  log.info('lost too');
  mkdirSync(folder);
  log.info('here');
  sink.close();
  expect(readFileSync(join(folder, 'consul.log'), 'utf8')).toMatch(/ here\n$/);
});

test('reports a missing directory', () => {
  expect(() =>
    createFileSink(fileOptions({ path: '/nonexistent/consul.log' }), new SimulatedClock()),
  ).toThrow(/^Failed to setup logging: open [\\/]nonexistent[\\/]consul\.log: no such file or directory$/);
});

test("the monitor is idle without subscribers and filters by each subscriber's level", () => {
  const sink = createMonitorSink();
  const log = createLogger('agent', [sink], () => 0);
  expect(log.isEnabled('ERROR')).toBe(false);
  const seen: LogRecord[] = [];
  const stop = sink.subscribe('WARN', (record) => seen.push(record));
  log.info('less');
  log.warn('enough');
  stop();
  log.error('too late');
  expect(seen.map(({ message }) => message)).toEqual(['enough']);
});
