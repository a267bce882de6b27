/** The broken-links scenario: one agent loses its check targets and the gateway loses the other, under observation. */

import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type Server } from 'node:http';
import { promisify } from 'node:util';
import { AGENT_PROGRAM } from '../../launch/programs.ts';
import { messageOf } from '../../shared/errors.ts';
import type { HealthCheck } from '../../shared/model/catalog.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { beginRequest } from '../doctor-rule/processes.ts';
import { type Prometheus, startPrometheusWith } from '../e2e/prometheus.ts';
import { atRate } from '../timing.ts';
import { HUB_ADDRESS, type Network } from './network.ts';
import { outcomeOf, send } from './outage/clients.ts';
import { AGENTS, DNS_PORT, GATEWAY_URL, Installation, SERVERS } from './outage/installation.ts';
import { untilHealthy, untilLeader } from './outage/run.ts';
import type { CheckResult } from './verify-history.ts';

const [BLIND, UNREACHABLE] = [3, 4];
const FIRST_PORT = 9100;
const PROBED = Array.from({ length: 12 }, (_, n) => ({ id: `http-${n}`, port: FIRST_PORT + n }));
const BEATING = Array.from({ length: 12 }, (_, n) => ({ id: `ttl-${n}`, port: FIRST_PORT + 100 + n }));
const MORTAL = { id: 'mortal', port: FIRST_PORT + PROBED.length };
const HEALTHY = [...PROBED, ...BEATING];
const HEARTBEAT_MS = 5000;
const SAMPLE_MS = 500;

export interface BrokenLinksOptions {
  readonly network: Network;
  readonly prometheus: string;
  readonly logs: string | undefined;
}

/** @throws Error if an expected state is never reached; all processes are stopped first */
export async function runBrokenLinks({
  logs,
  network,
  prometheus: program,
}: BrokenLinksOptions): Promise<CheckResult[]> {
  await using cleanup = new AsyncDisposableStack();
  const cluster = cleanup.adopt(await Installation.create(network, logs), (started) => started.stop());
  for (const agent of AGENTS) cluster.startAgent(agent);
  await untilLeader(cluster, SERVERS);
  await cluster.untilPoolIsComplete();
  cluster.startGateway();
  await untilHealthy(cluster);
  const token = cluster.token('management');
  const read = async <T>(path: string) => (await (await send('GET', `/v1/${path}`, token)).json()) as T;
  const checks = () => read<HealthCheck[]>('health/checks/app');
  const placement = async () =>
    (await checks())
      .flatMap(({ Node, ServiceID }) => (ServiceID === MORTAL.id ? [] : `${ServiceID}@${Node}`))
      .sort()
      .join();

  for (const { port } of PROBED) cleanup.adopt(await listen(port), close);
  const mortal = cleanup.adopt(await listen(MORTAL.port), close);
  await register(token);
  const heartbeats = watch(cleanup, 'heartbeats', HEARTBEAT_MS, async () => {
    const outcomes = await Promise.all(
      BEATING.map(({ id }) => outcomeOf(send('PUT', `/v1/agent/check/pass/service:${id}`, token))),
    );
    return outcomes.find((outcome) => outcome !== 'ok');
  });
  const prometheus = startPrometheusWith(program, prometheusConfig(cluster.token('discovery')), 9090);
  cleanup.defer(() => prometheus.stop());
  const sources = [portsInDns, () => portsInPrometheus(prometheus)];
  const allList = async (isExpected: (ports: readonly number[]) => boolean) =>
    (await Promise.all(sources.map((source) => source()))).every(isExpected);
  await eventually(
    () => allList((ports) => ports.length === HEALTHY.length + 1),
    'all instances to be discovered',
    SAMPLE_MS,
  );
  const [dns = [], targets = []] = sources.map((source, at) =>
    watch(cleanup, at === 0 ? 'DNS' : 'Prometheus', SAMPLE_MS, async () => {
      const ports = await source();
      return HEALTHY.find(({ port }) => !ports.includes(port))?.id.concat(' is missing');
    }),
  );
  const before = await placement();

  const repairProbes = network.drop(BLIND, 'output', `tcp dport ${FIRST_PORT}-${MORTAL.port}`);
  const repairGateway = network.drop(UNREACHABLE, 'input', `ip saddr ${HUB_ADDRESS} tcp dport 8501`);
  const isMovedAway = ({ Node, Type }: HealthCheck) => Type !== 'http' || Node !== 'client1';
  await eventually(
    async () => (await checks()).every(isMovedAway),
    'the HTTP checks to leave client1',
    SAMPLE_MS,
  );
  close(mortal);
  await eventually(
    () => allList((ports) => !ports.includes(MORTAL.port)),
    'the stopped instance to leave discovery',
    SAMPLE_MS,
  );
  const output = (await checks()).find(({ ServiceID }) => ServiceID === MORTAL.id)?.Output ?? '';
  const signals = await signalsOf(cluster);

  // The return waits for the leader's next scan, and the removal for its minimum delay, so the two overlap.
  repairProbes();
  // This shows that the gateway's link has been broken for longer than `DeregisterCriticalServiceAfter`.
  await eventually(
    async () => (await checks()).every(({ ServiceID }) => ServiceID !== MORTAL.id),
    'the stopped instance to be removed',
    SAMPLE_MS,
  );
  repairGateway();
  const beats = heartbeats.length;
  await eventually(async () => (await placement()) === before, 'the services to return', SAMPLE_MS);
  await eventually(() => heartbeats.length > beats, 'heartbeats after the repair');
  return [
    verdictOf('DNS lists every healthy instance', dns),
    verdictOf('Prometheus keeps every healthy target', targets),
    verdictOf('heartbeats are accepted', heartbeats),
    {
      name: 'a failure names its observers',
      passed: /Observed by \w+\b.* (and|on) \w+/.test(output),
      text: output,
    },
    ...signals,
  ];
}

async function register(token: string): Promise<void> {
  const common = { Status: 'passing', DeregisterCriticalServiceAfter: '1m' };
  for (const instance of [...HEALTHY, MORTAL]) {
    const { id: ID, port: Port } = instance;
    const Check = BEATING.includes(instance)
      ? { ...common, TTL: '15s' }
      : { ...common, HTTP: `http://${HUB_ADDRESS}:${Port}/`, Interval: '2s', Timeout: '3s' };
    const definition = { ID, Name: 'app', Address: HUB_ADDRESS, Port, Check };
    const outcome = await outcomeOf(send('PUT', '/v1/agent/service/register', token, definition));
    if (outcome !== 'ok') throw new Error(`${ID} could not be registered: ${outcome}`);
  }
}

/** Waits until each signal names the agent with the broken link. */
async function signalsOf(cluster: Installation): Promise<CheckResult[]> {
  const token = cluster.token('management');
  const cli = (...args: string[]) =>
    new Promise<string>((resolve) => {
      const env = { CONSUL_HTTP_ADDR: GATEWAY_URL, CONSUL_HTTP_TOKEN: token };
      execFile(process.execPath, [AGENT_PROGRAM, ...args], { env }, (_, stdout) => resolve(stdout));
    });
  const leaderMetrics = async () => {
    const headers = {
      'X-Consul-Token': token,
      'X-Proconsul-Node': `server${(await untilLeader(cluster, SERVERS)) + 1}`,
    };
    return (await fetch(`${GATEWAY_URL}/v1/agent/metrics?format=prometheus`, { headers })).text();
  };
  const signals: readonly [string, () => string | Promise<string>, ...RegExp[]][] = [
    ['doctor', () => cli('doctor'), /checks-disagree: client1/, /gateway-unreachable: client2/],
    ['history', () => cli('history', '-kind=node'), /client1.*checks fail/, /client2.*cannot reach/],
    ['logs', () => cluster.output(), /pass on others: node=client1/, /gossip reports alive: node=client2/],
    [
      'leader metrics',
      leaderMetrics,
      /^consul_floating_broken_link\{.*node="client1".*/m,
      /^consul_floating_broken_link\{.*node="client2".*/m,
    ],
    [
      'gateway metrics',
      async () => (await send('GET', '/metrics', token)).text(),
      /_unreachable_agent\{node="client2"\}/,
    ],
  ];
  const results: CheckResult[] = [];
  for (const [name, read, ...patterns] of signals) {
    const matches = async () => {
      const text = await read();
      const found = patterns.map((pattern) => pattern.exec(text)?.[0]);
      return found.every(Boolean) && found.join('; ');
    };
    results.push({
      name,
      passed: true,
      text: await eventually(matches, `the ${name} to name the agents`, 1000),
    });
  }
  return results;
}

/** Runs a check at an interval until cleanup. @returns the growing list of its outcomes; undefined is a success */
function watch(
  cleanup: AsyncDisposableStack,
  client: string,
  intervalMs: number,
  check: () => Promise<string | undefined>,
): (string | undefined)[] {
  const outcomes: (string | undefined)[] = [];
  const sample = async () => {
    const end = beginRequest(client, GATEWAY_URL);
    const outcome = await check().catch(messageOf);
    end(outcome === undefined);
    outcomes.push(outcome);
  };
  cleanup.use(atRate(intervalMs, sample));
  return outcomes;
}

function verdictOf(name: string, outcomes: readonly (string | undefined)[]): CheckResult {
  const failures = outcomes.filter((outcome) => outcome !== undefined);
  const text = `${failures.length} of ${outcomes.length} samples failed ${[...new Set(failures)].slice(0, 5).join('; ')}`;
  return { name, passed: outcomes.length > 0 && failures.length === 0, text };
}

/** Uses TCP, because an answer over UDP is limited to three instances. */
async function portsInDns(): Promise<number[]> {
  const question = [
    '+tcp',
    '+short',
    '+tries=1',
    '@127.0.0.1',
    '-p',
    String(DNS_PORT),
    'app.service.consul',
    'SRV',
  ];
  const { stdout } = await promisify(execFile)('dig', question);
  return stdout.split('\n').flatMap((line) => (line === '' ? [] : Number(line.split(' ')[2])));
}

async function portsInPrometheus(prometheus: Prometheus): Promise<number[]> {
  return ((await prometheus.targets()) ?? []).map(({ scrapeUrl }) => Number(new URL(scrapeUrl).port));
}

function prometheusConfig(token: string): string {
  return `scrape_configs:
  - job_name: app
    consul_sd_configs: [{ server: '${new URL(GATEWAY_URL).host}', token: '${token}', services: [app], refresh_interval: 1s }]
    relabel_configs: [{ source_labels: [__meta_consul_health], regex: passing, action: keep }]
`;
}

async function listen(port: number): Promise<Server> {
  const server = createServer((_, response) => response.end()).listen(port, HUB_ADDRESS);
  await once(server, 'listening');
  return server;
}

function close(server: Server): void {
  server.close().closeAllConnections();
}
