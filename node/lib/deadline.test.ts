import { spawnSync } from 'node:child_process';
import { RE2Set } from 're2js';
import { expect, onTestFinished, test, vi } from 'vitest';
import { withinDeadline } from './deadline.ts';

const tooSlow = () => new Error('too slow');

test('passes on the result or the error', () => {
  expect(withinDeadline(() => 7, tooSlow)).toBe(7);
  expect(() => withinDeadline(() => JSON.parse('{'), tooSlow)).toThrow(SyntaxError);
});

test('ends a computation that never would', () => {
  const spin = () => {
    for (;;);
  };
  expect(() => withinDeadline(spin, tooSlow)).toThrow('too slow');
});

test('one long pause, as of the garbage collector, refuses nothing', () => {
  let attempts = 0;
  const work = () => {
    if (++attempts === 1) for (;;);
    return 'done';
  };
  expect(withinDeadline(work, tooSlow)).toBe('done');
});

test('time without a core refuses nothing', () => {
  const idle = () => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 200);
  expect(withinDeadline(idle, tooSlow)).toBe('timed-out');
});

test('a long pause and then time without a core refuse nothing', () => {
  let [attempts, user] = [0, 0];
  const usage = vi.spyOn(process, 'threadCpuUsage').mockImplementation(() => ({ user, system: 0 }));
  onTestFinished(() => usage.mockRestore());
  const work = () => {
    user += ++attempts === 1 ? 100_000 : 1000;
    if (attempts <= 2) for (;;);
    return 'done';
  };
  expect(withinDeadline(work, tooSlow)).toBe('done');
});

test("the first call warms up the library's compiler before its deadline starts", async () => {
  const fresh = await import(`${import.meta.resolve('./deadline.ts')}?fresh`);
  const add = vi.spyOn(RE2Set.prototype, 'add');
  onTestFinished(() => add.mockRestore());
  const compiled = () => add.mock.calls.map(([source]) => source.split('|').length);
  expect(fresh.withinDeadline(compiled, tooSlow)).toEqual([250]);
  expect(fresh.withinDeadline(compiled, tooSlow)).toEqual([250]);
});

test.skipIf(process.platform === 'win32')('a shortage of file descriptors does not end the process', () => {
  const script = `
    import { closeSync, openSync } from 'node:fs';
    import { withinDeadline } from '${import.meta.resolve('./deadline.ts')}';
    const { stdout } = process;
    const held = [];
    try {
      for (;;) held.push(openSync('/dev/null'));
    } catch {}
    for (let free = 0; free < 12; free++, closeSync(held.pop())) stdout.write(withinDeadline(() => '.', Error));`;
  const command = 'ulimit -n 128; exec "$0" --input-type=module -e "$1"';
  const { signal, stdout } = spawnSync('sh', ['-c', command, process.execPath, script], { encoding: 'utf8' });
  expect({ signal, stdout }).toEqual({ signal: null, stdout: '.'.repeat(12) });
});
