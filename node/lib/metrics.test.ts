import { beforeEach, describe, expect, test } from 'vitest';
import { type SimulatedEnv, simulatedEnv } from '../../shared/testing/simulated-env.ts';
import { defineCounterFamily, named } from './metric-definitions.ts';
import { metricsDump } from './metric-reports.ts';
import { MAX_FAMILY_SERIES } from './metric-series.ts';
import { Metrics } from './metrics.ts';
import { prometheusText } from './prometheus-text.ts';
import { counter, gauge, sample } from './testing/metric-definitions.ts';

let env: SimulatedEnv;
beforeEach(() => {
  env = simulatedEnv(1);
});

/** Advances the clock to the next multiple of ten seconds. */
function toBoundary(): Promise<void> {
  return env.clock.advanceAsync(10_000 - (env.clock.nowMs() % 10_000));
}

describe('the report', () => {
  test("covers the last finished interval, sorted by name, with Consul's statistics", async () => {
    const metrics = new Metrics();
    metrics.start(env.clock);
    await toBoundary();
    const beginning = env.clock.nowMs();
    metrics.sample(sample('z.time')).add(2);
    for (const ms of [1, 2, 3]) metrics.sample(sample('a.time')).add(ms);
    metrics.counter(counter('raft.apply')).add();
    metrics.counter(counter('raft.apply')).add(4);
    await env.clock.advanceAsync(10_000);
    metrics.counter(counter('raft.apply')).add(100);
    const report = metrics.report();
    const stamp = `${new Date(beginning).toISOString().slice(0, 19).replace('T', ' ')} +0000 UTC`;
    expect(report.Timestamp).toBe(stamp);
    const numbers = { Count: 3, Rate: 0.6, Sum: 6, Min: 1, Max: 3, Mean: 2, Stddev: 1, Labels: {} };
    expect(report.Samples[0]).toEqual({ Name: 'consul.a.time', ...numbers });
    expect(report.Samples.map(({ Name }) => Name)).toEqual(['consul.a.time', 'consul.z.time']);
    expect(report.Samples[1]?.Stddev).toBe(0);
    expect(report.Counters).toMatchObject([{ Name: 'consul.raft.apply', Count: 2, Sum: 5, Rate: 0.5 }]);
    expect([report.Points, report.Gauges]).toEqual([[], []]);
    await env.clock.advanceAsync(10_000);
    expect(metrics.report().Counters).toMatchObject([{ Count: 1, Sum: 100 }]);
    await env.clock.advanceAsync(10_000);
    expect(metrics.report().Counters).toEqual([]);
  });

  test('covers the current interval during the first ten seconds', () => {
    const metrics = new Metrics();
    metrics.start(env.clock);
    const allocated = metrics.gauge(gauge('runtime.alloc_bytes'));
    metrics.onCollect(() => allocated.set(42));
    metrics.counter(counter('c')).add();
    expect(metrics.report()).toMatchObject({
      Gauges: [{ Name: 'consul.runtime.alloc_bytes', Value: 42, Labels: {} }],
      Counters: [{ Name: 'consul.c', Count: 1 }],
    });
  });

  test('gauges include the host name and keep their last value', async () => {
    const metrics = new Metrics({ hostname: 'h1' });
    metrics.start(env.clock);
    metrics.gauge(gauge('raft.applied_index')).set(7);
    await env.clock.advanceAsync(40_000);
    expect(metrics.report().Gauges).toEqual([{ Name: 'consul.h1.raft.applied_index', Value: 7, Labels: {} }]);
  });

  test('a gauge without a value is left out', () => {
    const metrics = new Metrics();
    metrics.gauge(gauge('autopilot.healthy')).set(1);
    metrics.gauge(gauge('autopilot.healthy')).clear();
    expect(metrics.report().Gauges).toEqual([]);
  });

  test('the function returned by start stops the intervals', async () => {
    const metrics = new Metrics();
    const stop = metrics.start(env.clock);
    stop();
    metrics.counter(counter('c')).add();
    await env.clock.advanceAsync(60_000);
    expect(metrics.report().Counters).toHaveLength(1);
  });
});

describe('filters', () => {
  test('the longest matching prefix wins, otherwise the default applies', () => {
    const prefixFilter = ['-consul.http', '+consul.http.GET', '+consul.raft'];
    const names = ['http.PUT.v1', 'http.GET.v1', 'raft.apply', 'serf.events'];
    const kept = (isKeptByDefault: boolean) => {
      const metrics = new Metrics({ prefixFilter, isKeptByDefault });
      for (const name of names) metrics.counter(counter(name)).add();
      return metrics.report().Counters.map(({ Name }) => Name);
    };
    expect(kept(true)).toEqual(['consul.http.GET.v1', 'consul.raft.apply', 'consul.serf.events']);
    expect(kept(false)).toEqual(['consul.http.GET.v1', 'consul.raft.apply']);
  });

  test('the same name is the same series', () => {
    const metrics = new Metrics({ prefix: 'p' });
    metrics.counter(counter('c')).add();
    metrics.counter(counter('c')).add();
    expect(metrics.report().Counters).toMatchObject([{ Name: 'p.c', Count: 2 }]);
  });
});

describe('Prometheus', () => {
  test('exports cumulative sums and quantiles of recent samples', async () => {
    const metrics = new Metrics({ prometheusRetentionMs: 60_000 });
    metrics.start(env.clock);
    const time = metrics.sample(sample('http.GET.v1.kv._'));
    for (let i = 1; i <= 100; i++) time.add(i);
    metrics.counter(counter('raft.apply')).add(3);
    metrics.gauge(gauge('autopilot.healthy')).set(1);
    await env.clock.advanceAsync(10_000);
    time.add(101);
    metrics.counter(counter('raft.apply')).add(2);
    expect(prometheusText(metrics)).toBe(
      [
        '# HELP consul_autopilot_healthy What autopilot.healthy tells.',
        '# TYPE consul_autopilot_healthy gauge',
        'consul_autopilot_healthy 1',
        '# HELP consul_raft_apply What raft.apply tells.',
        '# TYPE consul_raft_apply counter',
        'consul_raft_apply 5',
        '# HELP consul_http_GET_v1_kv__ What http.GET.v1.kv._ tells.',
        '# TYPE consul_http_GET_v1_kv__ summary',
        'consul_http_GET_v1_kv__{quantile="0.5"} 51',
        'consul_http_GET_v1_kv__{quantile="0.9"} 91',
        'consul_http_GET_v1_kv__{quantile="0.99"} 100',
        'consul_http_GET_v1_kv___sum 5151',
        'consul_http_GET_v1_kv___count 101',
        '',
      ].join('\n'),
    );
  });

  test('exports counters and samples from the start, however long they are idle', async () => {
    const metrics = new Metrics({ prometheusRetentionMs: 30_000 });
    metrics.start(env.clock);
    const [events] = [metrics.counter(counter('c')), metrics.sample(sample('s'))];
    expect(prometheusText(metrics)).toMatch(/^consul_c 0$.*^consul_s_count 0$/ms);
    events.add();
    await env.clock.advanceAsync(80_000);
    expect(prometheusText(metrics)).toContain('consul_c 1\n');
  });

  test('exports NaN quantiles for idle series and omits expired ones of a family', async () => {
    const metrics = new Metrics({ prometheusRetentionMs: 30_000 });
    metrics.start(env.clock);
    const time = metrics.sample({ ...named(sample('<name>'), 's'), isTransient: true });
    time.add(1);
    await env.clock.advanceAsync(20_000);
    expect(prometheusText(metrics)).toContain('consul_s{quantile="0.5"} NaN\n');
    expect(prometheusText(metrics)).toContain('consul_s_count 1\n');
    env.clock.jump(-3_600_000);
    await env.clock.advanceAsync(60_000);
    expect(prometheusText(metrics)).toBe('');
    time.add(1);
    await env.clock.advanceAsync(10_000);
    expect(prometheusText(metrics)).toContain('consul_s_count 2\n');
  });

  test('bounds the series of a family, counts every event in its total, and frees idle series', async () => {
    const metrics = new Metrics({ prometheusRetentionMs: 30_000 });
    metrics.start(env.clock);
    const family = metrics.family(defineCounterFamily('q', 'queries', 'Queries', ['service']));
    const values = () => prometheusText(metrics).match(/^consul.*/gm);
    expect(values()).toEqual(['consul_q 0', 'consul_q_all 0']);
    family.add(1, 'x'.repeat(300));
    for (let i = 0; i < MAX_FAMILY_SERIES + 5; i++) family.add(1, `s${i}`);
    expect(values()).toHaveLength(MAX_FAMILY_SERIES + 2);
    expect(prometheusText(metrics).match(/^# TYPE/gm)).toHaveLength(2);
    await env.clock.advanceAsync(60_000);
    family.add(2, 'a\t"\\\n');
    expect(values()).toEqual(['consul_q{service="a\t\\"\\\\\\n"} 2', 'consul_q 6', 'consul_q_all 1008']);
  });

  test('is off by default', () => {
    expect(new Metrics().isPrometheusOn).toBe(false);
  });
});

test('changing the filter reveals series with their earlier counts', () => {
  const metrics = new Metrics({ prefixFilter: ['-consul.rpc'], hostname: 'h' });
  metrics.counter(counter('rpc.query')).add(2);
  metrics.counter(counter('raft.apply')).add();
  metrics.gauge(gauge('rpc.open')).set(3);
  const shown = () => {
    const { Counters, Gauges } = metrics.report();
    return [...Counters, ...Gauges].map((row) => row.Name);
  };
  expect(shown()).toEqual(['consul.raft.apply']);
  metrics.setFilter({ prefixFilter: ['+consul.rpc'], isKeptByDefault: false });
  expect(shown()).toEqual(['consul.rpc.query', 'consul.h.rpc.open']);
});

describe('labels', () => {
  test('distinguish series of the same name in both formats', async () => {
    const metrics = new Metrics({ prometheusRetentionMs: 60_000 });
    metrics.start(env.clock);
    for (const node of ['b', 'a']) metrics.counter(counter('api'), { node }).add();
    expect(metrics.counter(counter('api'), { node: 'a' })).toBe(
      metrics.counter(counter('api'), { node: 'a' }),
    );
    metrics.sample(sample('time'), { node: 'a' }).add(3);
    expect(metrics.report().Counters.map(({ Name, Labels }) => [Name, Labels])).toEqual([
      ['consul.api', { node: 'a' }],
      ['consul.api', { node: 'b' }],
    ]);
    expect(prometheusText(metrics).split('\n')).toEqual([
      '# HELP consul_api What api tells.',
      '# TYPE consul_api counter',
      'consul_api{node="a"} 1',
      'consul_api{node="b"} 1',
      '# HELP consul_time What time tells.',
      '# TYPE consul_time summary',
      'consul_time{node="a",quantile="0.5"} 3',
      'consul_time{node="a",quantile="0.9"} 3',
      'consul_time{node="a",quantile="0.99"} 3',
      'consul_time_sum{node="a"} 3',
      'consul_time_count{node="a"} 1',
      '',
    ]);
  });
});

describe('a sink', () => {
  test('receives every unfiltered value of existing and new metrics', () => {
    const metrics = new Metrics({ hostname: 'h1', prefixFilter: ['-consul.hidden'] });
    const received: string[] = [];
    const old = metrics.counter(counter('old'));
    metrics.setSink(
      ({ kind, name, plainName }, value) => void received.push(`${kind[0]} ${name} ${plainName} ${value}`),
    );
    old.add();
    metrics.sample(sample('new')).add(2);
    metrics.gauge(gauge('size')).set(3);
    metrics.counter(counter('hidden')).add();
    metrics.gauge(gauge('hidden')).set(1);
    expect(received).toEqual([
      'c consul.old consul.old 1',
      's consul.new consul.new 2',
      'g consul.h1.size consul.size 3',
    ]);
    metrics.setFilter({});
    metrics.counter(counter('hidden')).add();
    expect(received.at(-1)).toBe('c consul.hidden consul.hidden 1');
  });
});

test('finished intervals are printed line by line, oldest first', async () => {
  const { clock } = env;
  await clock.advanceAsync(10_000 - (clock.nowMs() % 10_000));
  const metrics = new Metrics({ hostname: 'n1' });
  metrics.start(clock);
  expect(metricsDump(metrics.reports())).toBe('');
  metrics.gauge(gauge('runtime.num_goroutines')).set(92);
  metrics.counter(counter('raft.apply')).add(2);
  metrics.counter(counter('client.api.catalog_register'), { node: 'n1' }).add();
  for (const ms of [1, 2, 3]) metrics.sample(sample('raft.commitTime')).add(ms);
  await clock.advanceAsync(20_000);
  const [first, second] = metrics.reports().map(({ Timestamp }) => `[${Timestamp}]`);
  expect(metricsDump(metrics.reports()).split('\n')).toEqual([
    `${first}[G] 'consul.n1.runtime.num_goroutines': 92.000`,
    `${first}[C] 'consul.client.api.catalog_register.n1': Count: 1 Sum: 1.000`,
    `${first}[C] 'consul.raft.apply': Count: 1 Sum: 2.000`,
    `${first}[S] 'consul.raft.commitTime': Count: 3 Min: 1.000 Mean: 2.000 Max: 3.000 Stddev: 1.000 Sum: 6.000`,
    `${second}[G] 'consul.n1.runtime.num_goroutines': 92.000`,
    '',
  ]);
});

test('retains one minute of intervals', async () => {
  const { clock } = env;
  const metrics = new Metrics();
  metrics.start(clock);
  await clock.advanceAsync(200_000);
  expect(metrics.reports()).toHaveLength(6);
});
