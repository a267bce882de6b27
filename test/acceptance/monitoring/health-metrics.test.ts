/** `/v1/prometheus/health` against real peers: consul_exporter, Consul, Prometheus and Alertmanager. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { HEALTH_METRICS } from '../../../gateway/routes/prometheus/health-series.ts';
import { consulFlags } from '../../../launch/consul.ts';
import { type DevAgent, startDevAgent } from '../../../launch/dev-agent.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { fetchJson } from '../../../launch/programs.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { requestText } from '../../../shared/testing/request.ts';
import { temporaryFolder } from '../../e2e/agent-process.ts';
import { startTestGateway, type TestGateway } from '../../e2e/gateway-process.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { createToken, useSecuredCluster } from '../../e2e/security.ts';
import { findConsul, findConsulExporter, findPrometheus, hasTool } from '../../e2e/tools.ts';
import { TOKENS } from '../../secured-config.ts';

useSecuredCluster();

const ROOT = join(import.meta.dirname, '../../..');
const consul = findConsul();
const exporter = findConsulExporter();
const prometheus = findPrometheus();
const SHARED = new RegExp(
  `^(?:${Object.keys(HEALTH_METRICS)
    .filter((name) => name.startsWith('consul_'))
    .join('|')})[{ ]`,
);
const ODD = 'a "quoted"\\ line\nü';

const folder = temporaryFolder();
const processes: LocalProcess[] = [];
afterAll(async () => {
  await Promise.all(processes.map((each) => each.stop('SIGKILL')));
  folder.remove();
});

async function startCluster(program?: string): Promise<{ agent: DevAgent; gateway: TestGateway }> {
  const agent = await startDevAgent({}, program === undefined ? [] : consulFlags(program), program);
  processes.push(agent.process);
  const gateway = await startTestGateway(agent.url);
  processes.push(gateway.process);
  return { agent, gateway };
}

const put = (url: string, body: object = {}) => requestText(url, { body });

const scrape = (url: string, token: string = TOKENS.discovery) => requestText(url, { token });

const samples = (text: string, pattern: RegExp) =>
  text
    .split('\n')
    .filter((line) => pattern.test(line))
    .sort();

/** The instance counts that are not 0. */
const counts = (text: string) =>
  samples(text, /^proconsul_service_.* [^0]/).map((line) =>
    line.replace(/^proconsul_service_|service_name=|status=|"/g, ''),
  );

describe.runIf(exporter !== undefined && consul !== undefined).each(['Proconsul', 'Consul'])(
  'in front of %s',
  (product) => {
    let agent: DevAgent;
    let health: string;
    let exported: string;

    beforeAll(async () => {
      const cluster = await startCluster(product === 'Consul' ? consul : undefined);
      agent = cluster.agent;
      health = `${cluster.gateway.url}/v1/prometheus/health`;
      const [port] = await freePorts(1);
      const args = [
        `--consul.server=${agent.url}`,
        `--web.listen-address=127.0.0.1:${port}`,
        '--meta.filter=^team$',
        '--consul.timeout=60s',
      ];
      processes.push(
        startProcess({
          name: 'exporter',
          program: exporter ?? '',
          args,
          env: { CONSUL_HTTP_TOKEN: TOKENS.discovery },
        }),
      );
      exported = `http://127.0.0.1:${port}/metrics`;
      await eventually(() => scrape(exported), 'the exporter');

      const register = (service: object) => put(`${agent.url}/v1/agent/service/register`, service);
      for (const Status of ['passing', 'warning', 'critical'])
        await register({
          ID: `web-${Status}`,
          Name: 'web',
          Tags: ['a', 'a', ODD],
          Meta: { team: ODD, rack: 'r1' },
          Check: { TTL: '1h', Status, Name: ODD },
        });
      await register({ Name: 'bare' });
      await register({ Name: 'fresh', Check: { TCP: '127.0.0.1:1', Interval: '100000h' } });
      await register({ Name: 'db', Check: { TTL: '1h' } });
      await put(`${agent.url}/v1/agent/check/fail/service:db?note=secret-output`);
      await put(`${agent.url}/v1/agent/service/maintenance/db?enable=true`);
      const external = (Node: string, Status: string, Service?: object) =>
        put(`${agent.url}/v1/catalog/register`, {
          Node,
          Address: '192.0.2.1',
          Service,
          Check: { CheckID: 'disk', Name: 'disk', Status },
        });
      await external('broken', 'critical', { Service: 'bare' });
      await external('idle', 'warning');
    });

    test('counts instances by state', async () => {
      await expect
        .poll(async () => counts(await scrape(`${health}?summary`)))
        .toEqual([
          'instances{bare,critical} 1',
          'instances{bare,unchecked} 1',
          'instances{consul,unchecked} 1',
          'instances{db,maintenance} 1',
          `instances{fresh,${product === 'Consul' ? 'critical' : 'pending'}} 1`,
          'instances{web,critical} 1',
          'instances{web,passing} 1',
          'instances{web,warning} 1',
          'maintenance_failures{db} 1',
        ]);
      expect(await scrape(`${health}?summary`)).not.toContain('service_id');
    });

    test("the shared series equal consul_exporter's, also after a change", async () => {
      for (const path of ['check/warn/service:web-passing', 'maintenance?enable=true']) {
        await put(`${agent.url}/v1/agent/${path}`);
        await eventually(async () => {
          const [ours, theirs] = await Promise.all([scrape(`${health}?meta=team`), scrape(exported)]);
          expect(samples(ours, SHARED)).toEqual(samples(theirs, SHARED));
          return path.startsWith('check') || ours.includes('_node_maintenance');
        }, 'equal series');
      }
      const text = await scrape(`${health}?meta=team`);
      expect(Object.keys(HEALTH_METRICS).filter((name) => !text.includes(`\n${name}`))).toEqual([
        'proconsul_service_retired',
      ]);
      expect(text).not.toContain('secret-output');
    });

    test('a selection has the same series for its instances', async () => {
      const all = await scrape(health);
      for (const query of [
        'service=web&service=WEB',
        'tag=a',
        `filter=${encodeURIComponent('Service.Service == web')}`,
      ]) {
        const selected = await scrape(`${health}?${query}`);
        expect(samples(selected, /service_(?:id|name)=/), query).toEqual(
          samples(all, /service_(?:id|name)="web/),
        );
        expect(samples(selected, /^consul_health_node_status/)).toEqual(
          samples(all, /^consul_health_node_status.*"dev1"/),
        );
      }
      expect((await fetch(`${health}?filter=((`)).ok).toBe(false);
    });

    if (product === 'Proconsul')
      test('a token sees only its services, and nothing once its policy is emptied', async () => {
        const token = await createToken(
          agent.url,
          'service "db" { policy = "read" } node_prefix "" { policy = "read" }',
        );
        expect(new Set((await scrape(health, token.secret)).match(/service_name="\w+"/g))).toEqual(
          new Set(['service_name="db"']),
        );
        await token.emptyPolicy();
        for (const secret of [token.secret, '', 'unknown'])
          for (const url of [health, `${health}?service=db`])
            await expect
              .poll(async () => (await fetch(url, { headers: { 'X-Consul-Token': secret } })).status)
              .toBe(403);
      });
  },
);

test.runIf(prometheus !== undefined && hasTool('prometheus-alertmanager'))(
  'a failing check reaches Alertmanager, and a service in maintenance does not',
  async ({ onTestFinished }) => {
    const { gateway } = await startCluster();
    const [managerPort, prometheusPort = 0] = await freePorts(2);
    const config = join(folder.path, 'alertmanager.yml');
    writeFileSync(config, 'route: { receiver: none }\nreceivers: [{ name: none }]\n');
    const args = [
      `--config.file=${config}`,
      `--storage.path=${folder.path}`,
      `--web.listen-address=127.0.0.1:${managerPort}`,
      '--cluster.listen-address=',
    ];
    processes.push(startProcess({ name: 'alertmanager', program: 'prometheus-alertmanager', args }));
    // The service in maintenance fails first, so its alert would also arrive first.
    const failing = (Name: string) => ({ Name, Tags: [ODD], Check: { TCP: '127.0.0.1:1', Interval: '1s' } });
    await put(`${gateway.url}/v1/agent/service/register`, failing('planned'));
    await put(`${gateway.url}/v1/agent/service/maintenance/planned?enable=true`);
    // service-alerts.test.ts checks how long each alert stays pending.
    const rules = join(folder.path, 'service-alerts.yml');
    const shipped = readFileSync(join(ROOT, 'monitoring/service-alerts.yml'), 'utf8');
    writeFileSync(rules, shipped.replace('for: 1m', 'for: 3s').replace('interval: 15s', 'interval: 1s'));
    const server = startPrometheusWith(
      prometheus ?? '',
      `global: { scrape_interval: 2s, evaluation_interval: 1s }
rule_files: ['${rules}']
alerting: { alertmanagers: [{ api_version: v2, static_configs: [{ targets: ['127.0.0.1:${managerPort}'] }] }] }
scrape_configs:
  - job_name: proconsul-health
    metrics_path: /v1/prometheus/health
    bearer_token: ${TOKENS.discovery}
    static_configs: [{ targets: ['127.0.0.1:${gateway.port}'] }]
`,
      prometheusPort,
    );
    onTestFinished(() => server.stop());
    const query = async (expression: string) => {
      const url = `http://127.0.0.1:${prometheusPort}/api/v1/query?query=${encodeURIComponent(expression)}`;
      return (await fetchJson<{ data: { result: unknown[] } }>(url))?.data.result;
    };

    await eventually(
      async () => (await query('proconsul_service_maintenance_failures == 1'))?.[0],
      'the failure in maintenance',
    );
    await put(`${gateway.url}/v1/agent/service/register`, failing('orders'));
    await eventually(async () => (await query('ALERTS{service_name="orders"}'))?.[0], 'a pending alert');
    const alerts = await eventually(async () => {
      const received = await fetchJson<{ labels: object }[]>(`http://127.0.0.1:${managerPort}/api/v2/alerts`);
      return received?.length ? received : undefined;
    }, 'an alert');
    expect(alerts.map(({ labels }) => labels)).toEqual([
      { alertname: 'ServiceDown', job: 'proconsul-health', service_name: 'orders', severity: 'critical' },
    ]);

    const { panels } = JSON.parse(readFileSync(join(ROOT, 'monitoring/service-dashboard.json'), 'utf8'));
    const empty: string[] = [];
    for (const { title, targets } of panels) {
      const result = await query(
        targets[0].expr.replaceAll('$job', 'proconsul-health').replaceAll('$service', '.*'),
      );
      expect(result, title).toBeDefined();
      if (result?.length === 0) empty.push(title);
    }
    expect(empty).toEqual(['Failing node checks', 'Unstable checks']);
  },
);
