/** Evaluates monitoring/service-alerts.yml with promtool: which alerts fire in a scenario, and which never do. */

import { spawnSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { parse } from 'yaml';
import { INSTANCE_STATES } from '../../../shared/model/instance-state.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { findPrometheus } from '../../e2e/tools.ts';
import { outageScenario } from './outage-scenarios.ts';

const prometheus = findPrometheus();
const RULES = join(import.meta.dirname, '../../../monitoring/service-alerts.yml');
const JOB = 'job="proconsul-health"';
const WEB = `${JOB},service_name="web"`;

/** Values in promtool's notation, one per minute, by series. */
type Series = Record<string, string>;

const scraped = (up = '1x120', current = up, gateway = 'g1', leader = up): Series => ({
  [`up{${JOB},instance="${gateway}"}`]: up,
  [`consul_up{${JOB},instance="${gateway}"}`]: current,
  [`consul_raft_leader{${JOB},instance="${gateway}"}`]: leader,
});

/** @param zero the values of the other states */
const instances = (counts: Series, zero = '0x120', gateway = 'g1'): Series =>
  Object.fromEntries(
    INSTANCE_STATES.map((state) => [
      `proconsul_service_instances{${WEB},instance="${gateway}",status="${state}"}`,
      counts[state] ?? zero,
    ]),
  );

const critical = (values: string, node = 'n1', check = 'http', id = 'web'): Series => ({
  [`consul_health_service_status{${WEB},instance="g1",node="${node}",service_id="${id}",check="${check}",status="critical"}`]:
    values,
});
const nodeMaintenance = (values: string, node = 'n1'): Series => ({
  [`consul_health_node_status{${JOB},instance="g1",node="${node}",check="_node_maintenance",status="critical"}`]:
    values,
});

const FLAPS = '0 1 0 1 0 1 0 1 0x120';
const GONE = '0x9 stale';
const CUT_OFF = { ...instances({ passing: '1x120' }, '0x120', 'g2'), ...scraped('1x120', '0x120', 'g2') };

/** A scenario, and the only alert that fires in it with its first minute. */
const SCENARIOS: readonly (readonly [string, Series, alert?: string, minute?: number])[] = [
  ['a healthy service', instances({ passing: '2x120' })],
  ['a service without checks', instances({ unchecked: '2x120' })],
  ['the last instance fails', instances({ passing: '1x4 0x120', critical: '0x4 1x120' }), 'ServiceDown', 6],
  [
    'one instance fails while the others are in maintenance',
    instances({ maintenance: '2x120', critical: '1x120' }),
    'ServiceDown',
    1,
  ],
  [
    'two gateways report the same failure',
    {
      ...instances({ critical: '1x120' }),
      ...instances({ critical: '1x120' }, '0x120', 'g2'),
      ...scraped('1x120', '1x120', 'g2'),
    },
    'ServiceDown',
    1,
  ],
  ['a single failed scrape sample', instances({ passing: '1x4 0 1x120', critical: '0x4 1 0x120' })],
  ['all instances are in maintenance', instances({ passing: '3x4 0x120', maintenance: '0x4 3x120' })],
  ['most instances are in maintenance', instances({ passing: '1x120', maintenance: '5x120' })],
  ['a new service awaits its first results', instances({ pending: '2x7 0x120', passing: '0x7 2x120' })],
  ['results never arrive', instances({ pending: '2x120' }), 'ServiceDown', 11],
  ['half of the instances fail', instances({ warning: '1x120', passing: '1x120', critical: '2x120' })],
  ['more than half fail', instances({ passing: '2x120', critical: '3x120' }), 'ServiceDegraded', 5],
  ['a check flaps', critical(FLAPS), 'ServiceFlapping', 6],
  [
    'a check flaps in maintenance',
    { ...critical(FLAPS), ...critical('1x8 stale', 'n1', '_service_maintenance:web') },
  ],
  ['a check flaps in node maintenance', { ...critical(FLAPS), ...nodeMaintenance('1x8 stale') }],
  [
    'a check flaps beside the maintenance of others',
    {
      ...critical(FLAPS),
      ...critical('1x120', 'n1', '_service_maintenance:web-2', 'web-2'),
      ...nodeMaintenance('1x120', 'n2'),
    },
    'ServiceFlapping',
    6,
  ],
  [
    'a rolling restart',
    Object.assign({}, ...[1, 3, 5, 7, 9].map((minute) => critical(`0x${minute} 1 0x120`, `n${minute}`))),
  ],
  [
    'a floating service moves repeatedly',
    {
      ...instances({ passing: '1x120' }),
      ...critical('0 stale 0 stale 0 stale 0 stale'),
      ...critical('_ 0 stale 0 stale 0 stale 0x120', 'n2'),
    },
  ],
  ['a service vanishes', instances({ passing: '2x9 stale' }, GONE), 'ServiceVanished', 12],
  [
    'a service is retired after maintenance',
    instances({ passing: '2x8 0 stale', maintenance: '0x8 2 stale' }, GONE),
  ],
  ['a service is registered again', instances({ passing: '1x9 stale 1x120' }, '0x9 stale 0x120')],
  [
    'the scrape fails',
    { ...instances({ passing: '2x9 stale' }, GONE), ...scraped('1x9 0x120', '1x9 stale') },
    'ServiceHealthUnknown',
    12,
  ],
  ['no gateway is discovered any more', scraped('1x9 stale'), 'ServiceHealthUnknown', 12],
  ['the gateway serves the last known state', scraped('1x120', '0x120'), 'ServiceHealthUnknown', 2],
  ['the cluster has no leader', scraped('1x120', '1x120', 'g1', '0x120'), 'ServiceHealthUnknown', 2],
  [
    'a gateway that is cut off still reports a failed service as healthy',
    { ...instances({ critical: '1x120' }), ...CUT_OFF },
    'ServiceDown',
    1,
  ],
  [
    'a gateway that is cut off still reports a vanished service',
    { ...instances({ passing: '2x9 stale' }, GONE), ...CUT_OFF },
    'ServiceVanished',
    12,
  ],
  ['one of two gateways is down', { ...instances({ passing: '2x120' }), ...scraped('0x120', '_x120', 'g2') }],
];

const SEVERITIES: Readonly<Record<string, string>> = {
  ServiceDown: 'critical',
  ServiceDegraded: 'warning',
  ServiceFlapping: 'warning',
  ServiceVanished: 'warning',
  ServiceHealthUnknown: 'critical',
};

describe.runIf(prometheus !== undefined)('service alerts', () => {
  const folder = temporaryFolder();
  afterAll(() => folder.remove());

  /** @param expected by minute, the labels of the alerts that `expr` returns */
  function check(series: Series, expr: string, expected: Readonly<Record<number, readonly string[]>>): void {
    const input = Object.entries({ ...scraped(), ...series }).map(([name, values]) => ({
      series: name,
      values,
    }));
    const queries = Object.entries(expected).map(([minute, alerts]) => ({
      expr,
      eval_time: `${minute}m`,
      exp_samples: alerts.map((labels) => ({ labels: `{alertstate="firing",${labels}}`, value: 1 })),
    }));
    runPromtool('1m', { interval: '1m', input_series: input, promql_expr_test: queries });
  }

  function runPromtool(evaluation: string, group: object): void {
    const file = join(folder.path, 'test.yml');
    writeFileSync(
      file,
      JSON.stringify({ rule_files: [RULES], evaluation_interval: evaluation, tests: [group] }),
    );
    const tool = (prometheus ?? '').replace(/prometheus$/, 'promtool');
    const { status, stderr, stdout } = spawnSync(tool, ['test', 'rules', file], { encoding: 'utf8' });
    expect(status, stdout + stderr).toBe(0);
  }
  const labelsOf = (alert: string) =>
    `alertname="${alert}",severity="${SEVERITIES[alert]}",${alert === 'ServiceHealthUnknown' ? JOB : WEB}`;

  test('every alert has a scenario', () => {
    const alerts = readFileSync(RULES, 'utf8').match(/(?<=alert: )\w+/g);
    expect(new Set(SCENARIOS.flatMap(([, , alert]) => alert ?? []))).toEqual(new Set(alerts));
  });

  for (const [name, series, alert, minute = 0] of SCENARIOS)
    test(`${name}: ${alert ?? 'no alert'}`, () => {
      const fired = alert === undefined ? [] : [labelsOf(alert)];
      const expected = { ...(alert !== undefined && { [minute - 1]: [], [minute]: fired }), 90: fired };
      check(series, 'max_over_time(ALERTS{alertstate="firing"}[2h])', expected);
    });

  test('ServiceDown continues on the last known state if no gateway has a newer one', () => {
    const series = { ...instances({ critical: '1x120' }), ...scraped('1x120', '1x4 0x120') };
    check(series, '1 * ALERTS{alertname="ServiceDown"}', { 20: [labelsOf('ServiceDown')] });
  });

  describe('with the shipped configuration, at every phase of a scrape and an evaluation', () => {
    const read = (file) => parse(readFileSync(join(RULES, '..', file), 'utf8'));
    const { global } = read('prometheus.yml');
    const evaluation = read('service-alerts.yml').groups[0].interval ?? global.evaluation_interval ?? '60s';
    const scrapeS = Number.parseInt(global.scrape_interval, 10);
    const STEP_S = 5;
    const steps = (endS) => Array.from({ length: endS / STEP_S }, (_, n) => n * STEP_S);
    /** The client's default TTL, after which a hung instance is critical. */
    const TTL_S = 15;
    const FAILS_S = 60;
    const PHASES = steps(Number.parseInt(evaluation, 10)).flatMap((failure) =>
      steps(scrapeS).map((scrape) => ({ failure, scrape })),
    );

    /**
     * One service per phase, whose only instance dies at `FAILS_S` plus the phase.
     * @param states from how many seconds after it turned critical the instance has which state; null is removed
     * @param pages  by time in seconds, whether every service pages then or none does
     */
    function checkPhases(states, pages, expr = 'ALERTS{alertname="ServiceDown",alertstate="firing"}') {
      const times = steps(Math.max(...Object.keys(pages)) + STEP_S);
      const input = PHASES.flatMap(({ failure, scrape }, n) => {
        const stateAt = (s) =>
          states.findLast(([fromS]) => s >= FAILS_S + failure + TTL_S + fromS) ?? [0, 'passing'];
        return INSTANCE_STATES.map((state) => {
          const valueAt = (s) => (stateAt(s)[1] === null ? 'stale' : Number(stateAt(s)[1] === state));
          return {
            series: `proconsul_service_instances{${JOB},service_name="s${n}",instance="g1",status="${state}"}`,
            values: times.map((s) => (s % scrapeS === scrape ? valueAt(s) : '_')).join(' '),
          };
        });
      });
      for (const [series, values] of Object.entries(scraped(`1x${times.length}`)))
        input.push({ series, values });
      const queries = Object.entries(pages).map(([s, isPaging]) => ({
        expr: `count(${expr}) or vector(0)`,
        eval_time: `${s}s`,
        exp_samples: [{ labels: '{}', value: isPaging ? PHASES.length : 0 }],
      }));
      runPromtool(evaluation, { interval: `${STEP_S}s`, input_series: input, promql_expr_test: queries });
    }
    const EVER = 'max_over_time(ALERTS{alertname="ServiceDown",alertstate="firing"}[1h])';
    const PAGES_S = FAILS_S + 120;

    // By default an instance is removed after a minute, and agents look for such instances every 30 s.
    test.each([60, 90])('a service that is removed %i s after it failed pages for an hour', (removedS) =>
      checkPhases(
        [
          [0, 'critical'],
          [removedS, null],
        ],
        { [FAILS_S]: false, [PAGES_S]: true, 240: true, 600: true, 3600: true, 3900: false },
      ),
    );

    test('the page lasts until a new instance is healthy', () =>
      checkPhases(
        [
          [0, 'critical'],
          [60, null],
          [200, 'pending'],
          [300, 'passing'],
        ],
        { 360: true, 450: false },
      ));

    test('maintenance ends the page', () =>
      checkPhases(
        [
          [0, 'critical'],
          [120, 'maintenance'],
          [180, null],
        ],
        { [PAGES_S]: true, 250: false, 600: false },
      ));

    test.each([0, 30])('a deregistration %i s after the process stopped does not page', (removedS) =>
      checkPhases(
        [
          [0, 'critical'],
          [removedS, null],
        ],
        { 600: false },
        EVER,
      ),
    );
  });

  test('ServiceDown continues if a removal leaves only an instance that was in maintenance already', () => {
    const series = instances({ maintenance: '1x120', passing: '1x4 0x120', critical: '0x4 1x2 0x120' });
    check(series, '1 * ALERTS{alertname="ServiceDown"}', { 20: [labelsOf('ServiceDown')], 90: [] });
  });

  test('the servers report a service as down exactly while the condition of ServiceDown holds', () => {
    const { expr } = parse(readFileSync(RULES, 'utf8')).groups[0].rules.find(
      ({ alert }) => alert === 'ServiceDown',
    );
    const { counts, down } = outageScenario(Number(process.env.OUTAGE_SEED ?? 1));
    expect([...down.values()].flat().length).toBeGreaterThan(100);
    const series = [
      ...Object.entries(scraped('1x400')),
      ...[...counts].map(([labels, values]) => [
        `proconsul_service_instances{${JOB},instance="g1",${labels}}`,
        values.join(' '),
      ]),
    ];
    runPromtool('1m', {
      interval: '1m',
      input_series: series.map(([series, values]) => ({ series, values })),
      promql_expr_test: [...down].map(([minute, names]) => ({
        expr: `count by (service_name) (${expr})`,
        eval_time: `${minute}m`,
        exp_samples: names.map((name) => ({ labels: `{service_name="${name}"}`, value: 1 })),
      })),
    });
  });

  describe('a failing service that is removed after ten minutes', () => {
    const ALERTS = '1 * ALERTS{alertstate="firing"}';
    const BOTH = ['ServiceDown', 'ServiceVanished'].map(labelsOf);
    const removed = (retired, later = '') => ({
      ...instances(
        { critical: `1x9 stale ${later}`.trim() },
        `${GONE} ${later.replaceAll('1x', '0x')}`.trim(),
      ),
      [`proconsul_service_retired{${WEB},instance="g1"}`]: `_x10 ${retired}`,
    });

    test.each([
      ['is retired', '_ 1x69 stale'],
      ['is retired, with a gap during an election', '1x10 stale _x2 1x55 stale'],
    ])('stops paging if it %s', (_, retired) => {
      check(removed(retired), ALERTS, { 9: [labelsOf('ServiceDown')], 11: [] });
      check(removed(retired), 'max_over_time(ALERTS{alertstate="firing"}[78m])', { 90: [] });
    });

    test.each([
      ['is still looked up', '_ 0x69'],
      ['is looked up again', '1x5 0x64'],
      ['is no longer reported as retired', '1x5 stale'],
    ])('pages if it %s', (_, retired) => check(removed(retired), ALERTS, { 25: BOTH }));

    test('pages if it returns, fails and is removed automatically', () =>
      check(
        removed('1x2 stale', '_x2 1x1 stale'),
        '1 * ALERTS{alertname="ServiceDown",alertstate="firing"}',
        {
          12: [],
          14: [labelsOf('ServiceDown')],
          16: [labelsOf('ServiceDown')],
        },
      ));
  });

  test('ServiceVanished resolves after an hour', () => {
    const expected = { 65: [labelsOf('ServiceVanished')], 75: [] };
    check(instances({ passing: '2x9 stale' }, GONE), '1 * ALERTS{alertstate="firing"}', expected);
  });
});
