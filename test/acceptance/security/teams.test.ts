/**
 * Runs the commands of "Teams and environments" for two teams in two environments.
 *
 * @module-tag default-tier
 */

import { execFile } from 'node:child_process';
import { Resolver } from 'node:dns/promises';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { startCluster, stopClusters } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { documentedCommands, documentedPage } from '../../e2e/documented-commands.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findPrometheusWithHttp } from '../../e2e/tools.ts';

const PAGE = 'operate/teams.md';
const CLI = join(import.meta.dirname, '../../../packaging/proconsul.cjs');
const prometheusProgram = findPrometheusWithHttp();

async function startEnvironment(name, address, primary?) {
  const token = primary?.cluster.token ?? crypto.randomUUID();
  const tokens = { agent: token, ...(primary ? { replication: token } : { initial_management: token }) };
  const seed = primary?.cluster.servers[0];
  const cluster = await startCluster({
    servers: 1,
    token,
    gatewayEnv: { GATEWAY_TOKEN: token },
    settings: {
      datacenter: name,
      primary_datacenter: primary?.name ?? name,
      retry_join_wan: seed ? [`${seed.address}:${seed.ports.serfWan}`] : [],
      retry_interval_wan: '1s',
      acl: { enabled: true, default_policy: 'deny', enable_token_replication: true, tokens },
    },
  });
  const [gateway, cwd] = [cluster.firstGateway, join(cluster.folder, 'work')];
  mkdirSync(cwd);
  writeFileSync(join(cwd, 'proconsul'), `#!/bin/sh\nexec "${process.execPath}" "${CLI}" "$@"\n`, {
    mode: 0o755,
  });
  const env = {
    PATH: `${cwd}:${process.env.PATH}`,
    CONSUL_HTTP_ADDR: gateway.url,
    CONSUL_HTTP_TOKEN: token,
    WEB_ADDRESS: address,
  };
  const run = async (script) =>
    (await promisify(execFile)('bash', ['-eo', 'pipefail', '-c', script], { cwd, env })).stdout;
  const [tokenCommands, teamCommands] = documentedCommands(PAGE);
  await run(tokenCommands);
  const printed = await run(teamCommands);
  await run(teamCommands.replace(/\bweb\b/g, 'billing').replace('8080', '8081'));
  const tokenOf = (holder) => readFileSync(join(cwd, `${holder}.token`), 'utf8').trim();
  const send = (secret, path, method = 'GET', body?) =>
    cluster.fetch(gateway, path, {
      method,
      headers: { 'X-Consul-Token': secret },
      body: JSON.stringify(body),
    });
  return { name, address, cluster, cwd, run, printed, tokenOf, send };
}

type Environment = Awaited<ReturnType<typeof startEnvironment>>;

describe.each(['clusters', 'datacenters'])('with separate %s', (kind) => {
  let production: Environment;
  let staging: Environment;
  beforeAll(async () => {
    production = await startEnvironment('production', '127.0.1.1');
    staging = await startEnvironment('staging', '127.0.2.1', kind === 'datacenters' ? production : undefined);
  });
  afterAll(stopClusters);

  test("a team looks up the others' services, and changes only its own", async () => {
    const status = async (...request) => (await staging.send(staging.tokenOf('web'), ...request)).status;
    const register = (Name, ID = Name) =>
      status('agent/service/register', 'PUT', { Name, ID, Address: '127.0.2.9' });
    expect(await (await staging.send(staging.tokenOf('web'), 'health/service/billing')).json()).toHaveLength(
      1,
    );
    expect([await register('web-admin'), await register('webshop'), await register('billing')]).toEqual([
      200, 403, 403,
    ]);
    expect([
      await register('web', 'billing-1'),
      await status('agent/service/deregister/billing-1', 'PUT'),
    ]).not.toContain(200);
    expect([await status('kv/billing/timeout'), await status('kv/billing/x', 'PUT', 1)]).toEqual([403, 403]);
  });

  test("a team learns no name of another's keys, and cannot end its sessions", async () => {
    const [web, billing] = ['web', 'billing'].map(staging.tokenOf);
    const { ID } = await (await staging.send(billing, 'session/create', 'PUT', { TTL: '1h' })).json();
    await staging.send(billing, `kv/billing/leader?acquire=${ID}`, 'PUT');
    expect((await staging.send(web, `session/destroy/${ID}`, 'PUT')).status).toBe(403);
    const listSessions = 'curl -sS -H X-Consul-Token:$(cat web.token) $CONSUL_HTTP_ADDR/v1/session/list';
    const seen = [
      await staging.run(`proconsul lock -token-file billing.token billing/job "${listSessions}"`),
    ];
    for (const path of ['kv/?keys', 'history?limit=1000', 'undo'])
      seen.push(await (await staging.send(web, path)).text());
    expect(seen[1]).toContain('web/timeout');
    for (const text of seen) expect(text).not.toContain('billing/');
  });

  test('a team applies changes to its keys, and sees the authors of only its own entries', async () => {
    const edit =
      "sed -i 's|web/timeout|web/limit|' web.yaml; proconsul apply -token-file web.token -f web.yaml -owner web -prune -yes";
    expect(await staging.run(edit)).toMatch(/\+ key web\/limit.*- key web\/timeout/s);
    expect(staging.printed).toContain('by team web');
    const authors = async (holder) => {
      const entries = await (await staging.send(staging.tokenOf(holder), 'history?limit=1000')).json();
      return [...new Set(entries.flatMap(({ By, Kind }) => (By ? `${Kind} ${By}` : [])))].sort();
    };
    for (const team of ['web', 'billing'])
      expect(await authors(team)).toEqual([`key team ${team}`, `service team ${team}`]);
    expect(await authors('lookup')).toEqual([]);
  });

  test("staging's web does not reach production through HTTP", async () => {
    const addresses = async (environment, secret, query = '') => {
      const response = await environment.send(secret, `catalog/service/web${query}`);
      return response.ok ? (await response.json()).map(({ ServiceAddress }) => ServiceAddress) : [];
    };
    for (const [from, to] of [
      [production, staging],
      [staging, production],
    ]) {
      expect(await addresses(from, from.tokenOf('web'))).toEqual([from.address]);
      expect(await addresses(to, from.tokenOf('web'))).toEqual([]);
      for (const secret of [from.tokenOf('web'), from.tokenOf('lookup'), ''])
        expect(await addresses(from, secret, `?dc=${to.name}`)).toEqual([]);
      const global = await addresses(from, from.cluster.token, `?dc=${to.name}`);
      expect(global).toEqual(kind === 'datacenters' ? [to.address] : []);
    }
    const refusal = await staging.send(staging.tokenOf('web'), 'catalog/service/web?ns=web');
    expect([refusal.status, await refusal.text()]).toEqual([400, expect.stringContaining(`docs/${PAGE}`)]);
  });

  test("staging's web does not reach production through DNS", async () => {
    const listen = `127.0.0.1:${(await freePorts(1))[0]}`;
    const { cluster, tokenOf } = production;
    const env = {
      GATEWAY_TOKEN: cluster.token,
      GATEWAY_DNS_LISTEN: listen,
      GATEWAY_DNS_TOKEN: tokenOf('lookup'),
    };
    await (await cluster.gateway('dns', env)).run(CURRENT);
    const resolver = new Resolver();
    resolver.setServers([listen]);
    expect(await eventually(() => resolver.resolve4('web.service.consul'))).toEqual([production.address]);
    await expect(resolver.resolve4('web.service.staging.consul')).rejects.toThrow(
      /ENOTFOUND|ESERVFAIL|EREFUSED/,
    );
  });

  test.runIf(prometheusProgram)('each Prometheus finds only its own targets', async () => {
    const found = [production, staging].map(async ({ cluster, cwd, address }) => {
      const config = /^```yaml\n(.*?)^```/ms
        .exec(documentedPage(PAGE))[1]
        .replace('http://127.0.0.1:8500', cluster.firstGateway.url)
        .replace('lookup.token', join(cwd, 'lookup.token'));
      const prometheus = startPrometheusWith(prometheusProgram, config, (await freePorts(1))[0]);
      onTestFinished(() => prometheus.stop());
      await eventuallyHolds(async () =>
        expect(
          (await prometheus.targets())
            .map(({ discoveredLabels: labels }) => `${labels.__meta_consul_service_id} ${labels.__address__}`)
            .sort(),
        ).toEqual([`billing-1 ${address}:8081`, `web-1 ${address}:8080`]),
      );
    });
    await Promise.all(found);
  });
});
