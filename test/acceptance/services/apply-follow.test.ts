/**
 * Runs the guide's examples of `apply -every` between an inventory, a secured cluster and Prometheus.
 *
 * @module-tag default-tier
 */

import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { createServer as createHttpsServer } from 'node:https';
import { connect, createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { parse } from 'yaml';
import { type LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { startProcess } from '../../../launch/process.ts';
import { startFakeAgent } from '../../../node/cli/testing/fake-agent.ts';
import { NETBOX_TOKEN, startFakeNetbox } from '../../../node/cli/testing/fake-netbox.ts';
import { envVariables } from '../../../shared/formats/env-file.ts';
import { eventually, eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { selfSigned } from '../../../shared/testing/self-signed.ts';
import { documentedPage } from '../../e2e/documented-commands.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { findConsul, findPrometheusWithHttp, hasTool } from '../../e2e/tools.ts';
import { TIER } from '../../tier.ts';

const PAGE = documentedPage('guides/apply.md');
const blockOf = (language) =>
  new RegExp(`^\`\`\`${language}\n(.*?)^\`\`\``, 'ms').exec(PAGE.slice(PAGE.indexOf('## Following')))[1];
const ALERTS = join(import.meta.dirname, '../../../monitoring/alerts.yml');
const [prometheusProgram, consul] = [findPrometheusWithHttp(), findConsul()];

let cluster: LocalCluster;
/** Has the documented policy. */
let token: string;
beforeAll(async () => {
  cluster = await startCluster({ servers: 1, isSecured: true });
  await cluster.call(cluster.firstGateway, 'acl/policy', { Name: 'apply', Rules: blockOf('hcl') });
  token = (await cluster.call(cluster.firstGateway, 'acl/token', { Policies: [{ Name: 'apply' }] })).SecretID;
});
afterAll(() => cluster?.stop());

function file(name, content) {
  writeFileSync(join(cluster.folder, name), content);
  return join(cluster.folder, name);
}

async function closing(starting) {
  const server = await starting;
  onTestFinished(() => server.close());
  return server;
}

async function listening(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close());
  return server.address().port;
}

function start(args, env) {
  const child = startProcess({ name: 'apply', args: [CURRENT.agent, ...args], env });
  onTestFinished(() => child.stop('SIGKILL'));
  return child;
}

/** Replaces only the addresses and the interval of a documented command line. */
async function startDocumented(command, url, env) {
  const [port] = await freePorts(1);
  const local = command
    .replace(/https:[^\s?]+/, url)
    .replace(' :8080', ` 127.0.0.1:${port}`)
    .replace('-every 5m', '-every 1s');
  const isReady = async () => (await fetch(`http://127.0.0.1:${port}/ready`)).ok;
  return { ...start(local.split(/\s+/), env), port, isReady };
}

const registered = async () =>
  (await cluster.call(cluster.firstGateway, 'catalog/service/node-exporter'))
    .map(({ ServiceID }) => ServiceID)
    .sort();

test.runIf(TIER === 'all' && hasTool('systemd-analyze'))('systemd accepts the unit', () => {
  const unit = file(
    'proconsul-apply.service',
    blockOf('ini').replace('/usr/bin/proconsul', process.execPath),
  );
  const { status, stderr } = spawnSync('systemd-analyze', ['verify', unit], { encoding: 'utf8' });
  expect([status, stderr]).toEqual([0, expect.not.stringContaining('proconsul-apply')]);
});

test.runIf(prometheusProgram)(
  "with the unit, Prometheus scrapes exactly NetBox's active devices, and sees NetBox fail",
  async () => {
    const metrics = { 'GET /metrics': { headers: { 'Content-Type': 'text/plain' }, body: 'load 1\n' } };
    const exporters = await Promise.all(Array.from({ length: 11 }, () => closing(startFakeAgent(metrics))));
    const addresses = exporters.map(({ address }) => address);
    // The first device has the default port, and the others one from a config context.
    const devices = addresses.map((address, n) => ({
      name: `device${n}.invalid${n === 0 ? '' : `:${address.split(':')[1]}`}`,
      ip: '127.0.0.1',
      password: 'example-pw',
      ...(n === 9 && { exporter: 'postgres-exporter' }),
    }));
    const others = [{ ...devices[10], status: 'planned' }, { name: 'patch-panel' }];
    const netbox = await closing(startFakeNetbox([...devices.slice(0, 10), ...others]));
    const variables = envVariables(
      blockOf('properties').replace('REGISTRY_TOKEN', token).replace('NETBOX_TOKEN', NETBOX_TOKEN),
      'env',
    );
    const command = /^ExecStart=\S+ (.*?[^\\])$/ms
      .exec(blockOf('ini'))[1]
      .replaceAll('\\\n', '')
      .replace('9100', addresses[0].split(':')[1]);
    const apply = await startDocumented(command, netbox.url, {
      ...variables,
      CONSUL_HTTP_ADDR: cluster.firstGateway.url,
    });
    const [port] = await freePorts(1);
    const discovery = {
      url: `${cluster.firstGateway.url}/v1/prometheus/sd?tag=metrics&meta-labels`,
      authorization: { type: 'Bearer', credentials: cluster.readInitFile('discovery.token').trim() },
      refresh_interval: '1s',
    };
    const config = {
      global: { scrape_interval: '1s', evaluation_interval: '1s' },
      rule_files: [file('alerts.yml', readFileSync(ALERTS, 'utf8').replaceAll('for: 15m', 'for: 1s'))],
      scrape_configs: [
        {
          job_name: 'services',
          http_sd_configs: [discovery],
          relabel_configs: [{ source_labels: ['__meta_netbox_site'], target_label: 'site' }],
        },
        { job_name: 'proconsul-apply', static_configs: [{ targets: [`127.0.0.1:${apply.port}`] }] },
      ],
    };
    const prometheus = startPrometheusWith(prometheusProgram, JSON.stringify(config), port);
    onTestFinished(() => prometheus.stop());
    const expectScraped = (expected) =>
      eventuallyHolds(async () => {
        const targets = (await prometheus.targets()).filter(({ labels }) => labels.job === 'services');
        expect(
          targets.map(({ health, labels }) => `${labels.instance} ${labels.site} ${health}`).sort(),
          apply.output(),
        ).toEqual(expected.map((address) => `${address} Campus A up`).sort());
      });
    const isAlerting = async () => {
      const { data } = await (await fetch(`http://127.0.0.1:${port}/api/v1/alerts`)).json();
      return data.alerts.some(
        ({ labels, state }) => labels.alertname === 'ProconsulApplyFailing' && state === 'firing',
      );
    };
    await expectScraped(addresses.slice(0, 10));

    const state = async () => [
      apply.output(),
      await cluster.call(cluster.firstGateway, 'catalog/service/node-exporter'),
    ];
    const health = async () =>
      (await cluster.call(cluster.firstGateway, 'health/service/postgres-exporter')).flatMap(({ Checks }) =>
        Checks.filter(({ ServiceID }) => ServiceID).map(({ Status }) => Status),
      );
    await eventuallyHolds(async () => expect(await health()).toEqual(['passing']));
    expect(JSON.stringify(await state())).not.toContain('example-pw');
    await eventually(apply.isReady);
    const [before, passes] = [await state(), netbox.requests.length];
    await eventually(() => netbox.requests.length >= passes + 2);
    expect(await state()).toEqual(before);

    await eventually(async () => !(await isAlerting()));
    netbox.isDown = true;
    await eventually(isAlerting);
    await expectScraped(addresses.slice(0, 10));
    Object.assign(netbox, { isDown: false, names: devices.slice(1) });
    await expectScraped(addresses.slice(1));
    await exporters[9].close();
    await eventuallyHolds(async () => expect(await health()).toEqual(['critical']));
    await eventually(async () => !(await isAlerting()));

    apply.kill('SIGTERM');
    expect(await apply.exited).toEqual({ code: 0, signal: null });
    expect(apply.output()).not.toMatch(new RegExp(`${NETBOX_TOKEN}|${token}`));
    await eventually(isAlerting);
    await cluster.cli(cluster.firstGateway, [
      'apply',
      `-f=${file('none.json', '[]')}`,
      '-owner=netbox',
      '-yes',
      '-prune',
      '-allow-empty',
    ]);
  },
);

test('the Compose service catches up after its link to the registry was cut', async () => {
  const sockets = new Set();
  let isCut = false;
  const link = createServer((socket) => {
    if (isCut) return socket.destroy();
    const upstream = connect(cluster.firstGateway.port, '127.0.0.1');
    for (const each of [socket, upstream]) sockets.add(each.on('error', () => undefined));
    socket.pipe(upstream).pipe(socket);
  });
  const { command, environment } = parse(
    blockOf('yaml')
      .replace(/\$\{APPLY_TOKEN}/, token)
      .replace(/\$\{NETBOX_TOKEN}/, NETBOX_TOKEN)
      .replace('gateway:8500', `127.0.0.1:${await listening(link)}`),
  ).services.inventory;
  const netbox = await closing(startFakeNetbox(['a.test']));
  const apply = await startDocumented(command, netbox.url, environment);
  await eventually(apply.isReady);
  isCut = true;
  for (const socket of sockets) socket.destroy();
  await eventually(async () => !(await apply.isReady()));
  netbox.names = ['a.test', 'b.test'];
  isCut = false;
  await eventuallyHolds(async () =>
    expect(await registered()).toEqual(
      expect.arrayContaining(['node-exporter-a.test', 'node-exporter-b.test']),
    ),
  );
  await eventually(apply.isReady);
});

test('a source may have a private CA, or be behind a proxy', async () => {
  const [body, tls] = ['name,address\nnode-exporter,c.test', selfSigned()];
  const check = async (url, env = {}) => {
    const registry = { CONSUL_HTTP_ADDR: cluster.firstGateway.url, CONSUL_HTTP_TOKEN: token };
    const child = start(['apply', '-f', url, '-owner=site', '-check'], { ...registry, ...env });
    await child.exited;
    return child.output();
  };
  const url = `https://localhost:${await listening(createHttpsServer(tls, (_, response) => response.end(body)))}/a`;
  expect(await check(url)).toContain('failed to verify certificate');
  expect(await check(url, { NODE_EXTRA_CA_CERTS: file('ca.pem', tls.cert) })).toContain('1 to add');
  const proxy = await closing(startFakeAgent({ 'GET /a': { body } }));
  expect(
    await check('http://inventory.test/a', { HTTP_PROXY: proxy.address, NO_PROXY: 'none.test' }),
  ).toContain('1 to add');
});

test.runIf(consul)(
  'in front of Consul, keys follow their source, and services are reported as unavailable',
  async () => {
    await using old = await startCluster({ consul, servers: 1 });
    let body = { keys: { 'app/a': '1', 'app/b': '2' } };
    const source = await closing(startFakeAgent({ 'GET /a': () => ({ body }) }));
    const apply = start(['apply', '-f', `http://${source.address}/a`, '-owner=a', '-every=1s'], {
      CONSUL_HTTP_ADDR: old.firstGateway.url,
    });
    const expectKeys = (keys) =>
      eventuallyHolds(async () =>
        expect(await old.call(old.firstGateway, 'kv/app/?keys'), apply.output()).toEqual(keys),
      );
    await expectKeys(['app/a', 'app/b']);
    body = { keys: { 'app/b': '2', 'app/c': '3' } };
    await expectKeys(['app/b', 'app/c']);
    body = { services: [{ name: 'web', address: 'a.test' }] };
    await eventually(() => apply.output().includes('not available with Consul'));
    await expectKeys(['app/b', 'app/c']);
  },
);
