/**
 * nginx, Prometheus, Spring and the TypeScript client as consumers of `stock`.
 * It runs inside the Spring scenario, whose cluster and leader kill it shares.
 */

import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createClient } from 'proconsul/client';
import { CURRENT } from '../../../launch/member.ts';
import type { ConsumerList } from '../../../shared/model/consumers.ts';
import { MEMBER_REPORT_PATH } from '../../../shared/model/member-report.ts';
import { request, requestText } from '../../../shared/testing/request.ts';
import { CACHE, type Scenario, UNPRIVILEGED } from './scenario.ts';

/** A socket that sends to a local address also has it as its source. */
const EDGE = '10.0.0.10';
const FAILED = 4;

export const FREQUENT_REPORTS = {
  settings: { consumer_report_interval: '1s' },
  gatewayEnv: { GATEWAY_CONSUMER_REPORT_INTERVAL: '1s' },
};

/** @param askSpring makes the Spring application look `stock` up */
export async function startConsumers(scenario: Scenario, askSpring: () => Promise<unknown>) {
  const { api, cluster, gateway, sh, start, until } = scenario;
  const [agent] = cluster.clients;
  assert.ok(agent);
  const tokenFor = (ServiceName: string) =>
    api<{ SecretID: string; AccessorID: string }>('acl/token', { ServiceIdentities: [{ ServiceName }] });
  const [prometheus, checkout] = [await tokenFor('prometheus'), await tokenFor('checkout')];
  await sh(`ip address add ${EDGE} dev lo`);
  await api('agent/service/register', { Name: 'nginx', Address: EDGE, Port: 8081 });

  // The listener's token names a service, which must not become the caller.
  const dns = { GATEWAY_DNS_LISTEN: `${EDGE}:8600`, GATEWAY_DNS_TOKEN: checkout.SecretID };
  await (await cluster.gateway('dns-gateway', { ...FREQUENT_REPORTS.gatewayEnv, ...dns })).run(CURRENT);

  writeFileSync(
    'edge.conf',
    `daemon off; master_process off; pid ${process.cwd()}/edge.pid; error_log stderr; events {}
    http { access_log off; resolver ${EDGE}:8600 valid=1s; resolver_timeout 1s;
      upstream stock { zone stock 64k; server service.consul service=_stock._tcp resolve; }
      server { listen ${EDGE}:8081; location / { proxy_pass http://stock; } } }`,
  );
  start(`${UNPRIVILEGED} nginx -c "$PWD/edge.conf"`);
  const refresh_interval = '1s';
  const job = {
    job_name: 'stock',
    http_sd_configs: [
      {
        url: `${gateway.url}/v1/prometheus/sd?service=stock`,
        authorization: { type: 'Bearer', credentials: prometheus.SecretID },
        refresh_interval,
      },
    ],
    consul_sd_configs: [
      {
        server: new URL(agent.url).host,
        token: prometheus.SecretID,
        datacenter: 'dc1',
        services: ['stock'],
        refresh_interval,
      },
    ],
    relabel_configs: [{ action: 'drop', source_labels: ['job'] }],
  };
  writeFileSync('prometheus.yml', JSON.stringify({ scrape_configs: [job] }));
  start(`${join(CACHE, 'conda/prometheus/bin/prometheus')} --web.listen-address=127.0.0.1:9090`);
  const stopping = new AbortController();
  const client = createClient({ address: gateway.url, token: checkout.SecretID });
  const streaming = (async () => {
    for await (const _ of client.changes({ health: ['stock'] }, { signal: stopping.signal }));
  })();

  const read = () => api<ConsumerList>('consumers/stock');
  /** @returns the start of the count */
  const expectAll = () =>
    until(async () => {
      await askSpring();
      const { Consumers, Since, Gaps } = await read();
      assert.deepEqual(
        Consumers.map(({ Caller, Protocol, Watchers }) => `${Caller} ${Protocol} ${Watchers}`).sort(),
        ['checkout stream 1', 'nginx dns 0', 'orders http 0', 'prometheus http 1', 'prometheus prometheus 0'],
      );
      // The killed leader is a gap until autopilot removes it.
      const members = await cluster.call<{ Name: string; Status: number }[]>(agent, 'agent/members');
      const down = members.filter(({ Status }) => Status === FAILED).map(({ Name }) => Name);
      assert.deepEqual(
        Gaps,
        down.map((name) => `Lookups at 1 agent (${name}) may be missing: no recent report.`),
      );
      return Since;
    });

  /** Lookups are not in a snapshot, so a restore takes back a service but not its consumers. */
  const expectRestore = async () => {
    await sh('proconsul snapshot save before.snap');
    await api('catalog/register', { Node: 'late', Address: EDGE, Service: { Service: 'late' } });
    await api('health/service/late');
    await until(async () => (await read()).Consumers.some(({ Candidates }) => Candidates.includes('late')));
    await sh('proconsul snapshot restore before.snap');
    await expectAll();
    await until(async () => {
      const { Consumers, Services } = await api<ConsumerList>('consumers/late');
      return Consumers[0]?.Lookups === 1 && Services[0]?.Health === 'missing';
    });
  };

  /** Counts through every cache exactly, and shows the result in `consumers`, `doctor` and `apply`. */
  const expectCommands = async () => {
    const shell = await tokenFor('shell');
    await cluster.call(gateway, 'query', { Name: 'in-stock', Service: { Service: 'stock' } }, 'POST');
    const get = (url: string, path: string) => requestText(`${url}/v1/${path}`, { token: shell.SecretID });
    for (const { url } of [gateway, agent]) {
      for (const mode of ['', 'stale', 'cached'])
        for (let i = 0; i < 5; i++) await get(url, `health/service/stock?${mode}`);
      await get(url, 'query/in-stock/execute');
    }
    await get(gateway.url, 'catalog/service/stokc');
    await until(async () => {
      const own = (await read()).Consumers.filter(({ Accessor }) => Accessor === shell.AccessorID);
      assert.deepEqual(own.map(({ IsQuery, Lookups }) => `${IsQuery} ${Lookups}`).sort(), [
        'false 30',
        'true 2',
      ]);
      return true;
    });

    const rules =
      'service "stock" { policy = "read" } service "orders" { policy = "read" } session_prefix "" { policy = "write" }';
    await api('acl/policy', { Name: 'team', Rules: rules });
    const team = await api<{ SecretID: string }>('acl/token', { Policies: [{ Name: 'team' }] });
    const asTeam = await cluster.cli(gateway, ['consumers', `-token=${team.SecretID}`, 'stock']);
    assert.match(asTeam.output, /^orders +- +- +http /m);
    assert.doesNotMatch(asTeam.output, /nginx|checkout|shell|127\.0/);
    assert.equal((await request(`${gateway.url}/v1/consumers/nginx`, { token: team.SecretID })).status, 403);
    const report = {
      method: 'PUT',
      body: JSON.stringify({ name: 'g', presence: 'running' }),
    };
    for (const token of ['', team.SecretID])
      assert.equal((await request(gateway.url + MEMBER_REPORT_PATH, { ...report, token })).status, 403);

    await api('agent/service/register', {
      Name: 'mail',
      Meta: { 'proconsul-owner': 'team' },
      Check: { TTL: '1h' },
    });
    await get(gateway.url, 'health/service/mail');
    await until(async () => (await api<ConsumerList>('consumers/mail')).Consumers.length > 0);
    const { output } = await cluster.cli(gateway, ['doctor']);
    assert.match(
      output,
      /"stokc" is not registered \(the closest name is "stock"\), but is looked up by shell/,
    );
    assert.match(output, /"mail" has no healthy instance, but is looked up by shell/);
    writeFileSync('none.yaml', '');
    const plan = await cluster.cli(gateway, ['apply', '-f=none.yaml', '-owner=team', '-prune', '-check']);
    assert.match(
      plan.output,
      /Warning: This removes the last instance of "mail", which has consumers: shell /,
    );
    stopping.abort();
    await streaming;
  };
  return { expectAll, expectRestore, expectCommands };
}
