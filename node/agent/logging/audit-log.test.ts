import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { createLogger, silentLogger } from '../../../shared/log.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { reportedMode } from '../../../shared/testing/platform.ts';
import { SimulatedClock } from '../../../shared/testing/simulated-env.ts';
import { Metrics } from '../../lib/metrics.ts';
import { openAuditLog } from './audit-log.ts';

let folder: string;
let clock: SimulatedClock;
beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'audit-log-'));
  clock = new SimulatedClock();
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const sink = (path: string) => ({
  type: 'file' as const,
  format: 'json' as const,
  deliveryGuarantee: 'best-effort' as const,
  path,
  mode: 0o600,
  rotateDurationMs: 3_600_000,
  rotateBytes: 10,
  rotateMaxFiles: 2,
});

async function open(path: string, log = silentLogger) {
  const opened = await openAuditLog({ enabled: true, sink: { main: sink(path) } }, clock, log, new Metrics());
  if (opened === undefined) throw new Error('the audit log is off');
  return opened;
}

test('rotates owner-only files by size and deletes the oldest', async () => {
  const path = join(folder, 'audit.json');
  const audit = await open(path);
  for (let i = 0; i < 6; i++) {
    const line = `{"a request":${i}}\n`;
    audit.write(line);
    clock.advance(1000);
    await eventually(() => readFileSync(path, 'utf8') === line);
  }
  await audit.close();
  expect(statSync(path).mode & 0o777).toBe(reportedMode(0o600));
  const old = readdirSync(folder).filter((name) => /^audit-\d+\.json$/.test(name));
  expect(old.sort().map((name) => readFileSync(join(folder, name), 'utf8'))).toEqual([
    '{"a request":3}\n',
    '{"a request":4}\n',
  ]);
});

test('flushes on close and fails startup on an unwritable file', async () => {
  const audit = await open(join(folder, 'audit.json'));
  audit.write('last\n');
  await audit.close();
  expect(readFileSync(join(folder, 'audit.json'), 'utf8')).toBe('last\n');
  await expect(open(join(folder, 'none', 'audit.json'))).rejects.toThrow(
    'Failed to set up the audit log: ENOENT',
  );
});

test('keeps writing when rotation fails', async () => {
  const inner = join(folder, 'inner');
  mkdirSync(inner);
  const audit = await open(join(inner, 'audit.json'));
  audit.write('the first line\n');
  clock.advance(1000);
  await eventually(() => readFileSync(join(inner, 'audit.json'), 'utf8') !== '');
  renameSync(inner, join(folder, 'moved'));
  audit.write('the second line\n');
  await audit.close();
  expect(readFileSync(join(folder, 'moved', 'audit.json'), 'utf8')).toBe('the first line\nthe second line\n');
});

test.runIf(existsSync('/dev/full'))('logs a full disk once and does not block', async () => {
  const messages: string[] = [];
  const log = createLogger(
    'x',
    [{ wants: () => true, write: ({ message }) => messages.push(message) }],
    () => 0,
  );
  const metrics = new Metrics();
  metrics.start(clock);
  symlinkSync('/dev/full', join(folder, 'audit.json'));
  const settings = { ...sink(join(folder, 'audit.json')), rotateBytes: 0 };
  const audit = await openAuditLog({ enabled: true, sink: { main: settings } }, clock, log, metrics);
  for (let i = 0; i < 3; i++) {
    audit?.write('line\n');
    clock.advance(1000);
  }
  await audit?.close();
  expect(messages).toEqual(['the audit log cannot be written']);
  clock.advance(10_000);
  const lost = metrics.reports().flatMap(({ Counters }) => Counters.map(({ Name, Sum }) => [Name, Sum]));
  expect(lost).toEqual([['consul.audit.dropped', 3]]);
});
