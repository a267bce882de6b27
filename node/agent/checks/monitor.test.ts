import { beforeEach, describe, expect, it } from 'vitest';
import { silentLogger } from '../../../shared/log.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { type SimulatedEnv, simulatedEnv } from '../../../shared/testing/simulated-env.ts';
import { type CheckMonitor, createCheckMonitor } from './monitor.ts';
import { type CheckResult, critical, passing } from './types.ts';

let env: SimulatedEnv;
let monitor: CheckMonitor;
let reports: string[];
let expired: string[];
let runs: number[];
let results: (signal: AbortSignal) => Promise<CheckResult>;

beforeEach(() => {
  env = simulatedEnv(3);
  reports = [];
  expired = [];
  runs = [];
  results = () => Promise.resolve(passing('ok'));
  monitor = createCheckMonitor({
    env,
    log: silentLogger,
    maxRunning: 4,
    createProbe: () => (signal) => {
      runs.push(env.clock.monotonicMs());
      return results(signal);
    },
    report: (id, result) => reports.push(`${id} ${result.status} ${result.output}`),
    expired: (id) => expired.push(id),
  });
});

const define = (fields: CheckDefinition): CheckDefinition => fields;

describe('probes', () => {
  it('run first within the interval and then at the interval', async () => {
    monitor.watch('a', define({ TCP: 'x:1', Interval: 10e9 }));
    await env.clock.advanceAsync(35_000);
    const [first = -1, second = -1] = runs;
    expect(first).toBeGreaterThanOrEqual(0);
    expect(first).toBeLessThan(10_000);
    expect(second - first).toBe(10_000);
    expect(reports.slice(0, 1)).toEqual(['a passing ok']);
  });

  it('are staggered, not all at once', async () => {
    for (let i = 0; i < 20; i++) monitor.watch(`c${i}`, define({ TCP: 'x:1', Interval: 10e9 }));
    await env.clock.advanceAsync(9_999);
    expect(new Set(runs).size).toBeGreaterThan(10);
  });

  it('run at most once a second', async () => {
    monitor.watch('a', define({ TCP: 'x:1', Interval: 100e6 }));
    await env.clock.advanceAsync(10_500);
    expect(runs.length).toBeGreaterThanOrEqual(9);
    expect(runs.length).toBeLessThanOrEqual(11);
  });

  it('apply thresholds before changing the status', async () => {
    const statuses = [passing('1'), critical('2'), critical('3')];
    results = () => Promise.resolve(statuses[runs.length - 1] ?? passing('more'));
    monitor.watch('a', define({ TCP: 'x:1', Interval: 1e9, FailuresBeforeCritical: 2 }));
    await env.clock.advanceAsync(2_999);
    expect(reports).toEqual(['a passing 1', 'a critical 3']);
  });

  it('are aborted and not reported when the check is removed', async () => {
    let aborted = false;
    results = (signal) =>
      new Promise((resolve) => {
        signal.addEventListener('abort', () => {
          aborted = true;
          resolve(critical('late'));
        });
      });
    monitor.watch('a', define({ TCP: 'x:1', Interval: 1e9 }));
    await env.clock.advanceAsync(1_000);
    expect(runs).toHaveLength(1);
    monitor.unwatch('a');
    await env.clock.advanceAsync(10_000);
    expect(aborted).toBe(true);
    expect(runs).toHaveLength(1);
    expect(reports).toEqual([]);
  });

  it('that throw are critical, not fatal', async () => {
    results = () => Promise.reject(new Error('bug'));
    monitor.watch('a', define({ TCP: 'x:1', Interval: 1e9 }));
    await env.clock.advanceAsync(1_000);
    expect(reports).toEqual(['a critical bug']);
  });

  it('stop with the agent', async () => {
    monitor.watch('a', define({ TCP: 'x:1', Interval: 1e9 }));
    monitor.watch('t', define({ TTL: 1e9 }));
    monitor.stop();
    await env.clock.advanceAsync(10_000);
    expect(runs).toEqual([]);
    expect(expired).toEqual([]);
  });
});

describe('TTLs', () => {
  it('expire without an update, and not with one', async () => {
    monitor.watch('t', define({ TTL: 1e9 }));
    await env.clock.advanceAsync(900);
    expect(monitor.renewTtl('t')).toBe(true);
    await env.clock.advanceAsync(900);
    expect(expired).toEqual([]);
    await env.clock.advanceAsync(200);
    expect(expired).toEqual(['t']);
    await env.clock.advanceAsync(10_000);
    expect(expired).toEqual(['t']);
    monitor.renewTtl('t');
    await env.clock.advanceAsync(1_000);
    expect(expired).toEqual(['t', 't']);
  });

  it('share the timer with probes', async () => {
    monitor.watch('slow', define({ TCP: 'x:1', Interval: 3600e9 }));
    monitor.watch('t', define({ TTL: 500e6 }));
    await env.clock.advanceAsync(500);
    expect(expired).toEqual(['t']);
  });

  it('are removed when the check changes kind', async () => {
    monitor.watch('t', define({ TTL: 500e6 }));
    monitor.watch('t', define({ TCP: 'x:1', Interval: 1e9 }));
    expect(monitor.hasTtl('t')).toBe(false);
    expect(monitor.renewTtl('t')).toBe(false);
    await env.clock.advanceAsync(1_000);
    expect(expired).toEqual([]);
    monitor.watch('t', define({ TTL: 500e6 }));
    const before = runs.length;
    await env.clock.advanceAsync(10_000);
    expect(runs).toHaveLength(before);
  });

  it('are counted', () => {
    monitor.watch('t', define({ TTL: 500e6 }));
    monitor.watch('s', define({ ScriptArgs: ['true'], Interval: 1e9 }));
    monitor.watch('p', define({ TCP: 'x:1', Interval: 1e9 }));
    expect(monitor.counts()).toEqual({ scripts: 1, ttls: 1 });
  });
});

describe('quick runs', () => {
  const start = (id: string, fields: CheckDefinition = {}, status = 'critical') => {
    results = async () => critical('503');
    monitor.watch(id, { TCP: 'x:1', Interval: 60e9, ...fields }, status);
    monitor.runUntilPassing(id);
  };

  it('reach the success threshold within a second, and then end', async () => {
    start('a', { SuccessBeforePassing: 10 });
    await env.clock.advanceAsync(5000);
    results = async () => passing('ok');
    runs = [];
    await env.clock.advanceAsync(700);
    expect(reports).toEqual(['a critical 503', 'a passing ok']);
    await env.clock.advanceAsync(50_000);
    expect(runs).toHaveLength(10);
  });

  it('reach the failure threshold no sooner than the interval would', async () => {
    start('a', { FailuresBeforeCritical: 3 }, 'passing');
    await env.clock.advanceAsync(119_000);
    expect(reports).toEqual([]);
    await env.clock.advanceAsync(2000);
    expect(reports).toEqual(['a critical 503']);
  });

  it('end ten minutes after the check would have failed', async () => {
    start('a');
    await env.clock.advanceAsync(700_000);
    expect(runs.at(-1)).toBe(660_400);
  });

  it('slow down to 250 a second', async () => {
    for (let n = 0; n < 1000; n++) start(`c${n}`);
    await new Promise(setImmediate);
    await env.clock.advanceAsync(3999);
    expect(runs).toHaveLength(1000);
    expect(env.clock.nextDueMs()).toBe(4000);
  });
});
