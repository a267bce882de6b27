/**
 * Generates docs/reference/metrics.md from the agent's and gateway's metric definitions, and compares them with Consul's.
 *
 * @module-tag unit-vite
 */

import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test, vi } from 'vitest';
import { createCounters } from '../../gateway/counters.ts';
import { metricFamilies } from '../../gateway/telemetry/metrics.ts';
import { PROCESS_METRICS } from '../../node/agent/telemetry/process-metrics.ts';
import { CACHE_TYPES } from '../../node/cache/cache-metrics.ts';
import type { MetricDefinition } from '../../node/lib/metric-definitions.ts';
import { MAX_FAMILY_SERIES } from '../../node/lib/metric-series.ts';
import { realEnv } from '../../shared/env.ts';
import { Scheduler } from '../../shared/load/scheduler.ts';

const ROOT = join(import.meta.dirname, '../..');

/** Update the page with `npx vitest run test/docs -u`. */
test('docs/reference/metrics.md lists every metric', async () => {
  const agent = (await agentMetrics()).sort((a, b) => (a.name < b.name ? -1 : 1));
  expect(new Set(agent.map(({ name }) => name)).size).toBe(agent.length);
  const page = `# Metrics

The metrics of agents and gateways. [Telemetry and logs](telemetry.md#metrics) explains how to export them.

## Agents

\`GET /v1/agent/metrics\` shows the last ten seconds. With \`telemetry.prometheus_retention_time\` above zero,
\`?format=prometheus\` returns the Prometheus format, in which \`raft.apply\` is \`consul_raft_apply\`, and a sample is a summary, with
\`_sum\` and \`_count\`. Set \`telemetry.disable_hostname = true\`, or gauge names include the host name. [Compatibility](compatibility.md#metrics)
lists replacements for Consul's other metrics.

Counters and samples start at 0, those of a peer when it joins the Raft configuration. The series below appear on first
use, which \`increase()\` cannot see, and are omitted once idle for the retention time. Alert on their totals.

| Series | Total that starts at 0 | Bound |
| --- | --- | --- |
| By \`service\` or \`tag\` | \`NAME.all\` | ${MAX_FAMILY_SERIES} per name. Further ones, and very long values, are counted without labels |
| \`serf.events.<name>\` | \`serf.events\` | ${MAX_FAMILY_SERIES} |
| \`http.<method>.<route>\` | \`api.http\`, by route | The routes |

Service queries are counted by the server that answers them, or by a client agent that answers DNS from memory. Hits in the
\`?cached\` cache or a gateway are not. The label \`tag\` joins several tags with commas. A cache's \`<type>\` is one of
${CACHE_TYPES.map((type) => `\`${type}\``).join(', ')}.

| Name | Kind | Unit | Description |
| --- | --- | --- | --- |
${agent.map(({ name, kind, unit, help }) => row(`\`${name}\``, kind, unit, help)).join('')}
The Prometheus format also has these, without a prefix:

| Name | Kind | Description |
| --- | --- | --- |
${PROCESS_METRICS.map(([name, kind, help]) => row(`\`${name}\``, kind, help)).join('')}
## Gateways

\`GET /metrics\` returns the Prometheus format. Each metric has at most one label, and counters start at 0.

| Name | Label | Kind | Unit | Description |
| --- | --- | --- | --- | --- |
${gatewayFamilies()
  .map(({ name, label, kind, unit, help }) =>
    row(`\`${name}\``, label && `\`${label}\``, kind === 'sum' ? 'counter' : kind, unit, help),
  )
  .join('')}`;
  await expect(page).toMatchFileSnapshot(join(ROOT, 'docs/reference/metrics.md'));
});

test("each of Consul's metrics is exported with its type, or listed with its replacement", async () => {
  const read = (file: string) => readFileSync(join(ROOT, file), 'utf8');
  const pattern = (glob: string) => new RegExp(`^${glob.replace(/<\w+>|\*/g, '.*')}$`);
  const codeIn = (cell = '') => [...cell.matchAll(/`([\w*]+)`/g)].map(([, name]) => name);
  const exported = [
    ...(await agentMetrics()).map(({ name, kind }) => [
      name.replace(/[.-]/g, '_'),
      kind.replace('sample', 'summary'),
    ]),
    ...PROCESS_METRICS,
  ].map(([name, type]) => ({ name: pattern(name), type }));
  const typeOf = (name: string) => exported.find((each) => each.name.test(name))?.type;
  const table =
    /^### Metrics$.*?^\| ---.*?\n(.*?)\n\n/ms.exec(read('docs/reference/compatibility.md'))?.[1] ?? '';
  const rows = table.split('\n').map((line) => line.split('|').slice(1).map(codeIn));
  const listed = rows.flatMap(([names]) => names).map(pattern);
  const recorded = [...read('test/docs/consul-metrics.txt').matchAll(/^(?:consul_)?(\S+) (\w+)$/gm)];
  expect(recorded.length).toBeGreaterThan(300);

  const wrong = recorded.filter(([, name, type]) =>
    listed.some((each) => each.test(name)) ? typeOf(name) !== undefined : typeOf(name) !== type,
  );
  expect(wrong.map(([line]) => line)).toEqual([]);
  expect(listed.filter((each) => !recorded.some(([, name]) => each.test(name)))).toEqual([]);
  expect(rows.flatMap(([, names]) => names).filter((name) => typeOf(name) === undefined)).toEqual([]);
});

const row = (...cells: readonly string[]) => `| ${cells.join(' | ')} |\n`;

/** Reloads the modules that define metrics, so that metrics defined by other tests are excluded. */
async function agentMetrics(): Promise<MetricDefinition[]> {
  vi.resetModules();
  const files = globSync('{node,shared}/**/*.ts', { cwd: ROOT }).filter(
    (file) =>
      !file.endsWith('.test.ts') &&
      /\bdefine(Metric|CounterFamily)\(/.test(readFileSync(join(ROOT, file), 'utf8')),
  );
  for (const file of files) await import(join(ROOT, file));
  return [...(await import('../../node/lib/metric-definitions.ts')).definedMetrics];
}

function gatewayFamilies() {
  const nothing = { count: 0, bytes: 0, feeds: 0, streams: 0 };
  const pool = {
    nodes: () => [],
    usable: () => [],
    dead: () => [],
    unreachable: () => [],
    leader: () => undefined,
  };
  const measured = {
    counters: createCounters(),
    inFlight: { total: () => 0 },
    scheduler: new Scheduler(realEnv.clock),
    pool,
    cluster: { foreignAgents: () => 0 },
    poller: { isReported: () => false },
    views: { size: () => nothing },
    retained: { size: () => nothing },
    holds: { size: () => 0 },
    changes: { size: () => nothing },
  };
  return metricFamilies(
    {
      ...measured,
      certificateLeftMs: () => 0,
      busy: () => ['1', 0],
      descriptors: () => ({ process: '1', open: 0, limit: 0 }),
    },
    { isDegraded: () => false },
    0,
  );
}
