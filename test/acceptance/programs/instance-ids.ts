/**
 * Programs that reuse an ID register through a gateway, each from a host of its own, on the topology of
 * docker-compose.yml. After every step, DNS and Prometheus list exactly the live instances.
 */

import assert from 'node:assert/strict';
import { execFile, execFileSync } from 'node:child_process';
import { networkInterfaces } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';
import { LocalCluster } from '../../../launch/local-cluster.ts';
import { CURRENT } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { eventuallyHolds } from '../../../shared/testing/eventually.ts';
import { startPrometheusWith } from '../../e2e/prometheus.ts';
import { CACHE } from './scenario.ts';

const ROOT = join(import.meta.dirname, '../../..');
const GATEWAY = '10.77.0.254';
/** One host answers for all addresses of the fleet. */
const FLEET = { host: '10.77.0.253', prefix: '10.78.0', size: 200 };
const SERVICES = ['web', 'orders', 'cart', 'node', 'api'];
const LISTEN = `require('node:http').createServer((_, response) => response.end()).listen(8080);`;

interface Program extends LocalProcess {
  readonly address: string;
}

assert.deepEqual(Object.keys(networkInterfaces()), ['lo'], 'run this through its test');
ip('link add br0 up type bridge', `address add ${GATEWAY}/24 dev br0`);
let hostCount = 0;
const programs: Program[] = [];
const agentHosts = Array.from({ length: 5 }, () => addHost());
const cluster = new LocalCluster({
  network: (index) => ({ address: String(agentHosts[index]), namespace: String(agentHosts[index]) }),
});
await cluster.init(CURRENT, 3);
const prometheus = startPrometheusWith(join(CACHE, 'programs/prometheus'), prometheusConfig(), 9090);
const api = <T>(path: string, body?: unknown) => cluster.call<T>(cluster.firstGateway, path, body);
let token = '';

try {
  await startMembers();
  ({ SecretID: token } = await api<{ SecretID: string }>('acl/token', {
    ServiceIdentities: SERVICES.map((ServiceName) => ({ ServiceName })),
  }));
  await deregisterAfterFailover();
  await runSpring('--spring.cloud.consul.discovery.heartbeat.enabled=false');
  await runSpring('--spring.cloud.consul.discovery.heartbeat.enabled=true');
  await restartNpmClient('ttl');
  await restartNpmClient('http');
  await registerFleet();
  await rollOutClientLibrary();
  console.log('passed');
} catch (error) {
  cluster.printLogs();
  for (const { name, output } of programs) console.error(`== ${name}\n${output().slice(-3000)}`);
  console.error(error);
  process.exitCode = 1;
}
await Promise.all([prometheus.stop(), ...programs.map((program) => program.stop('SIGKILL'))]);
await cluster.stop();
process.exit();

async function deregisterAfterFailover(): Promise<void> {
  const web = start(process.execPath, ['-e', LISTEN]);
  const { address } = web;
  const Check = { HTTP: `http://${address}:8080/`, Interval: '2s' };
  const definition = JSON.stringify({ ID: 'web-1', Name: 'web', Address: address, Port: 8080, Check });
  await sh(address, `put service/register -d '${definition}'`);
  await expectLive('web', [web]);

  const [instance] = await api<{ Node: string }[]>('catalog/service/web');
  const leader = await api<string>('status/leader');
  const victims = cluster.agents.filter(
    ({ name, rpcAddress }) => name === instance?.Node || rpcAddress === leader,
  );
  assert.equal(victims.length, 2);
  await Promise.all(victims.map((agent) => agent.crash()));
  await sh(address, 'put service/deregister/web-1 --retry 10');
  await expectLive('web', []);

  for (const agent of victims) agent.start();
  await untilHealthy();
  assert.deepEqual(await api('catalog/service/web'), []);
}

/** Spring's default ID is `orders-8080` on every host. */
async function runSpring(checkFlag: string): Promise<void> {
  const startSpring = () =>
    untilPrinted(
      'Started Orders',
      start('java', [
        ...[
          '-XX:TieredStopAtLevel=1',
          '-XX:+UseSerialGC',
          '-jar',
          join(CACHE, 'programs/spring/target/orders.jar'),
        ],
        '--spring.application.name=orders',
        '--server.port=8080',
        '--spring.cloud.consul.config.enabled=false',
        `--spring.cloud.consul.host=${GATEWAY}`,
        `--spring.cloud.consul.discovery.acl-token=${token}`,
        checkFlag,
      ]),
    );
  const [first, second] = await Promise.all([startSpring(), startSpring()]);
  await expectLive('orders', [first, second]);
  await first.stop('SIGTERM', 120_000);
  await expectLive('orders', [second]);
  await second.stop('SIGKILL');
  const restarted = await startSpring();
  await expectLive('orders', [restarted]);
  await restarted.stop('SIGTERM', 120_000);
  await expectLive('orders', []);
}

/** The program registers once, without an ID. */
async function restartNpmClient(kind: 'ttl' | 'http'): Promise<void> {
  const script = `${LISTEN}
    const { ADDRESS: address, TOKEN: token } = process.env;
    const { agent } = new (require('${ROOT}/node_modules/consul'))({ host: '${GATEWAY}', defaults: { token } });
    const checks = { ttl: { ttl: '15s' }, http: { http: 'http://' + address + ':8080/', interval: '2s' } };
    agent.service.register({ name: 'cart', address, port: 8080, check: checks.${kind} }).then(() => {
      if (${kind === 'ttl'}) setInterval(() => agent.check.pass('service:cart').catch(console.error), 2000);
    });`;
  const crashed = start(process.execPath, ['-e', script]);
  await expectLive('cart', [crashed]);
  await crashed.stop('SIGKILL');
  const restarted = start(process.execPath, ['-e', script]);
  await expectLive('cart', [restarted]);
  await restarted.stop('SIGKILL');
  await expectLive('cart', []);
}

async function registerFleet(): Promise<void> {
  const { host, prefix, size } = FLEET;
  addHost(host);
  ip(`-n ${host} route add local ${prefix}.0/24 dev lo`);
  for (const { address } of cluster.agents) ip(`-n ${address} route add ${prefix}.0/24 via ${host}`);
  start(process.execPath, ['-e', LISTEN], host);
  const fleet = Array.from({ length: size }, (_, index) => ({ address: `${prefix}.${index + 1}` }));
  const operator = addHost();
  await sh(
    operator,
    `for host in ${prefix}.{1..${size}}; do
      put service/register -d '{"Name": "node", "Address": "'$host'", "Port": 8080,
        "Check": {"TCP": "'$host':8080", "Interval": "20s"}}'
    done`,
  );
  await expectLive('node', fleet);

  await assert.rejects(sh(operator, 'put service/deregister/node'), { stdout: /node@10\.78\.0\./ });
  await sh(operator, `put service/deregister/node@${prefix}.1`);
  await expectLive('node', fleet.slice(1));
}

/** Each replica starts before its predecessor stops. */
async function rollOutClientLibrary(): Promise<void> {
  const script = `${LISTEN}
    const { ADDRESS: Address, TOKEN: token } = process.env;
    const client = require('${ROOT}/dist/client/index.cjs').createClient({ address: '${GATEWAY}:8500', token });
    client.register({ ID: 'api-1', Name: 'api', Address, Port: 8080 }).then((registration) => {
      process.once('SIGTERM', () => registration.close().then(() => process.exit()));
      console.log('registered');
    });`;
  let predecessor: Program | undefined;
  for (let release = 1; release <= 3; release++) {
    const replica = await untilPrinted('registered', start(process.execPath, ['-e', script]));
    await predecessor?.stop('SIGTERM', 120_000);
    await expectLive('api', [replica]);
    predecessor = replica;
  }
  await predecessor?.stop('SIGTERM', 120_000);
  await expectLive('api', []);
}

function expectLive(service: string, live: readonly { address: string }[]): Promise<void> {
  const addresses = live.map(({ address }) => address).sort();
  return eventuallyHolds(async () => {
    const question = ['@127.0.0.1', '-p8600', '+tcp', '+short', `${service}.service.consul`];
    const { stdout } = await promisify(execFile)('dig', question);
    const targets = (await prometheus.targets())
      ?.filter(({ discoveredLabels }) => discoveredLabels.__meta_consul_service === service)
      .map(({ scrapeUrl }) => new URL(scrapeUrl).hostname);
    assert.deepEqual(
      { dns: stdout.split('\n').filter(Boolean).sort(), prometheus: targets?.sort() },
      { dns: addresses, prometheus: addresses },
    );
  });
}

async function startMembers(): Promise<void> {
  const performance = { raft_multiplier: 5 };
  for (const n of [1, 2, 3]) await cluster.agent(`server${n}`, { performance });
  for (const n of [1, 2]) await cluster.agent(`client${n}`, { performance }, 'client');
  await cluster.gateway('gateway', {
    GATEWAY_LISTEN: '0.0.0.0:8500',
    GATEWAY_DNS_LISTEN: '0.0.0.0:8600',
    GATEWAY_DNS_TOKEN: cluster.readInitFile('discovery.token').trim(),
  });
  for (const member of [...cluster.agents, ...cluster.gateways]) member.start();
  await untilHealthy();
}

function untilHealthy(): Promise<void> {
  return eventuallyHolds(async () => {
    assert.equal((await api<{ FailureTolerance: number }>('operator/autopilot/health')).FailureTolerance, 1);
    const checks = await api<{ CheckID: string }[]>('health/state/passing');
    assert.equal(checks.filter(({ CheckID }) => CheckID === 'serfHealth').length, cluster.agents.length);
  });
}

function prometheusConfig(): string {
  return `
global: { scrape_interval: 1h }
scrape_configs:
  - job_name: passing
    consul_sd_configs:
      - server: ${GATEWAY}:8500
        token: ${cluster.readInitFile('discovery.token').trim()}
        refresh_interval: 1s
    relabel_configs:
      - { source_labels: [__meta_consul_health], regex: passing, action: keep }
`;
}

/** Starts a program, by default on a new host. */
function start(program: string, args: readonly string[], address = addHost()): Program {
  const env = { ADDRESS: address, TOKEN: token };
  const wrapper = ['ip', 'netns', 'exec', address];
  const started = { ...startProcess({ name: address, program, args, env, wrapper }), address };
  programs.push(started);
  return started;
}

/** Has no deadline of its own, because Spring can take minutes to start on a loaded machine. */
async function untilPrinted(text: string, program: Program): Promise<Program> {
  while (!program.output().includes(text)) {
    assert.ok(program.isRunning(), `the program at ${program.address} has exited`);
    await setTimeout(200);
  }
  return program;
}

/** Runs a script on a host. Its function `put` sends a request to `/v1/agent/` at the gateway. */
function sh(address: string, script: string): Promise<unknown> {
  const put = `put() { curl -sS --fail-with-body -X PUT -H 'X-Consul-Token: ${token}' ${GATEWAY}:8500/v1/agent/"$@"; }`;
  return promisify(execFile)('ip', ['netns', 'exec', address, 'bash', '-ec', `${put}\n${script}`]);
}

/** @returns the host's address, which also names its network namespace */
function addHost(address = `10.77.0.${++hostCount}`): string {
  ip(
    `netns add ${address}`,
    `link add ${address} up master br0 type veth peer name eth0 netns ${address}`,
    `-n ${address} address add ${address}/24 dev eth0`,
    `-n ${address} link set eth0 up`,
    `-n ${address} link set lo up`,
  );
  return address;
}

function ip(...commands: string[]): void {
  for (const command of commands) execFileSync('ip', command.split(' '));
}
