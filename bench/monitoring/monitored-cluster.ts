/** The cluster of the monitoring workload. A secured one has `init`'s settings, and serves HTTPS. */

import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { createConsulTokens } from '../../launch/consul.ts';
import { LocalCluster } from '../../launch/local-cluster.ts';
import { recommendedFor, TYPICAL } from '../../shared/recommended-settings.ts';
import { eventually } from '../../shared/testing/eventually.ts';
import { freePorts } from '../../shared/testing/ports.ts';
import type { ReleaseBuild } from '../../test/releases.ts';
import { isNginxInstalled, startNginx } from '../harness/nginx.ts';
import { childrenOf } from '../harness/process-usage.ts';
import type { TargetsCluster } from '../harness/targets-cluster.ts';

export interface MonitoredOptions {
  /** The Consul binary. Undefined starts Proconsul. */
  readonly consul?: string | undefined;
  readonly release?: ReleaseBuild | undefined;
  readonly isSecured: boolean;
  /** One part of a secured cluster's configuration to leave out. */
  readonly without?: 'tls' | 'acls' | 'settings' | undefined;
  /** For Consul and nginx. */
  readonly maxConnections: number;
  readonly gatewayProcesses: string;
  /** Measures Proconsul's event-loop turns, which costs each a few microseconds. */
  readonly probesTurns?: boolean;
  /** Preloads another probe instead, and receives the output of all processes. */
  readonly probe?: { readonly nodeOptions: string; readonly onOutput: (text: string) => void };
  /** Agents and the gateway answer DNS queries with `init`'s discovery token. */
  readonly hasDns?: boolean;
}

/** The gateway or nginx. */
interface FrontEnd {
  readonly url: URL;
  readonly dnsPort?: number | undefined;
  pids(): readonly number[];
  /** Resolves when it is ready again. */
  restart(): Promise<void>;
}

export interface MonitoredCluster extends Omit<TargetsCluster, 'pids'> {
  readonly frontEnd: FrontEnd;
  /** Undefined without TLS. This process trusts it too. */
  readonly caFile: string | undefined;
  /** The agents and the front end. */
  pids(): readonly number[];
  /** How often the gateway has logged that no server responds. */
  outages(): number;
  /** The CPU time of the longest event-loop turn since the last call, by role. Turns under 10 ms count as 0. */
  takeLongestTurnsMs(): ReadonlyMap<string, number>;
}

const GATEWAY_SETTINGS = [
  'GATEWAY_NODES_CA',
  'GATEWAY_NODES_TLS_NAMES',
  'GATEWAY_TOKEN',
  ...recommendedFor('gateway', TYPICAL).map(({ name }) => name),
];
/** The agents' and the gateway's settings of each part. The numbers of threads and processes always stay. */
const PARTS = {
  tls: /^(tls|verify_\w+|(ca|cert|key)_file|GATEWAY_NODES_\w+)$/,
  acls: /^(acl|GATEWAY_TOKEN)$/,
  settings: /^(encrypt|telemetry|undo_window|autopilot|snapshot_agent|GATEWAY_(?!NODES|TOKEN)\w+)$/,
};
const OUTAGE = /no server responds;|failed to list the pool/g;
const TURN_PROBE = new URL('./turn-probe.mjs', import.meta.url);
const TURN = /event-loop turn: (\d+) ms/g;

export async function startMonitoredCluster(
  options: MonitoredOptions,
  cleanup: AsyncDisposableStack,
): Promise<MonitoredCluster> {
  const { consul, isSecured, release } = options;
  let outages = 0;
  const isProbed = options.probesTurns === true && consul === undefined;
  const noTurns = () => new Map(isProbed ? ['gateway', 'agents'].map((role) => [role, 0]) : []);
  let turnsMs = noTurns();
  const onOutput = (name: string, text: string): void => {
    options.probe?.onOutput(text);
    outages += text.match(OUTAGE)?.length ?? 0;
    const role = name === 'gateway' ? name : 'agents';
    for (const [, ms] of text.matchAll(TURN)) turnsMs.set(role, Math.max(turnsMs.get(role) ?? 0, Number(ms)));
  };
  const preload = options.probe?.nodeOptions ?? (isProbed && `--import ${TURN_PROBE}`);
  const env = preload ? { NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} ${preload}` } : {};
  const cluster = cleanup.use(new LocalCluster({ consul, release, env, onOutput }));
  const settings = consul === undefined ? {} : consulSettings(options);
  await cluster.add({ isSecured, servers: 3, clients: 2, hasGateway: false, settings });
  const { agents, clients, servers, token } = cluster;
  for (const agent of agents) {
    for (const name of Object.keys(agent.settings))
      if (isLeftOut(name, options)) agent.settings[name] = undefined;
    if (!hasTls(options)) agent.settings.ports = { ...Object(agent.settings.ports), https: -1 };
    agent.start();
  }
  await cluster.waitUntilReady();
  if (isSecured && options.hasDns) await allowDns(cluster, consul !== undefined);
  if (isSecured) setDefaultCACertificates([...getCACertificates(), cluster.readInitFile('client/ca.pem')]);
  const urls = hasTls(options) ? cluster.gatewayNodes : agents.map(({ url }) => url);
  const serverPorts = urls.slice(0, servers.length).map((url) => Number(new URL(url).port));
  const frontEnd = await (consul === undefined
    ? startGateway(cluster, urls, options)
    : startBalancer(cluster, serverPorts, options, cleanup));
  return {
    servers,
    clients,
    frontEnd,
    leader: () => cluster.leader(),
    // Consul runs a check on the agent that received its registration.
    urls: consul === undefined ? [frontEnd.url] : clients.map(({ url }) => new URL(url)),
    headers: { 'X-Consul-Token': token },
    caFile: hasTls(options) ? clientFile(cluster, 'ca.pem') : undefined,
    pids: () => [...agents.map(({ process }) => process.pid), ...frontEnd.pids()],
    outages: () => outages,
    takeLongestTurnsMs() {
      const taken = turnsMs;
      turnsMs = noTurns();
      return taken;
    },
  };
}

async function allowDns(cluster: LocalCluster, isConsul: boolean): Promise<void> {
  const [discovery, gateway] = [cluster.readInitFile('discovery.token').trim(), crypto.randomUUID()];
  const urls = cluster.agents.map(({ url }) => url);
  if (isConsul) await createConsulTokens(urls, cluster.token, { discovery, gateway });
  const init = { method: 'PUT', body: JSON.stringify({ Token: discovery }) };
  for (const agent of cluster.agents) await cluster.fetch(agent, 'agent/token/default', init);
}

function hasTls({ isSecured, without }: MonitoredOptions): boolean {
  return isSecured && without !== 'tls';
}

function isLeftOut(setting: string, { without }: MonitoredOptions): boolean {
  return without !== undefined && PARTS[without].test(setting);
}

function consulSettings({ isSecured, maxConnections }: MonitoredOptions): object {
  return {
    limits: { http_max_conns_per_client: maxConnections },
    // As in the settings from `init`, HTTPS needs no client certificate.
    ...(isSecured && { verify_incoming: false, verify_incoming_rpc: true }),
  };
}

async function startGateway(
  cluster: LocalCluster,
  urls: readonly string[],
  options: MonitoredOptions,
): Promise<FrontEnd> {
  const [dnsPort] = options.hasDns ? await freePorts(1) : [];
  const gateway = await cluster.gateway('gateway', {
    ...(options.hasDns && {
      GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
      GATEWAY_DNS_TOKEN: options.isSecured ? cluster.readInitFile('discovery.token').trim() : '',
    }),
    ...Object.fromEntries(
      GATEWAY_SETTINGS.filter((name) => isLeftOut(name, options)).map((name) => [name, '']),
    ),
    GATEWAY_NODES: urls.join(','),
    GATEWAY_PROCESSES: options.gatewayProcesses,
    ...(hasTls(options) && {
      GATEWAY_TLS_CERT: clientFile(cluster, 'cert.pem'),
      GATEWAY_TLS_KEY: clientFile(cluster, 'key.pem'),
    }),
  });
  gateway.start();
  await cluster.waitUntilReady();
  return {
    url: new URL(gateway.url),
    dnsPort,
    pids: () => [gateway.process.pid, ...childrenOf(gateway.process.pid)],
    async restart() {
      await gateway.process.stop('SIGTERM', 60_000);
      gateway.start();
      await eventually(async () => (await fetch(`${gateway.url}/ready`)).ok, 'the gateway to be ready');
    },
  };
}

/** Balances over the servers, which saves Consul the hop through a client agent. */
async function startBalancer(
  { folder }: LocalCluster,
  upstreamPorts: readonly number[],
  monitored: MonitoredOptions,
  cleanup: AsyncDisposableStack,
): Promise<FrontEnd> {
  const urlOf = (port = 0) => new URL(`${hasTls(monitored) ? 'https' : 'http'}://127.0.0.1:${port}`);
  if (!isNginxInstalled())
    return { url: urlOf(upstreamPorts[0]), pids: () => [], restart: () => Promise.resolve() };
  const [port = 0] = await freePorts(1);
  const options = {
    port,
    upstreamPorts,
    folder: join(folder, 'nginx'),
    maxClients: monitored.maxConnections,
  };
  let nginx = await startNginx(options);
  cleanup.defer(() => nginx.stop());
  return {
    url: urlOf(port),
    pids: () => nginx.pids(),
    async restart() {
      await nginx.stop();
      nginx = await startNginx(options);
    },
  };
}

function clientFile({ folder }: LocalCluster, name: string): string {
  return join(folder, 'init', 'client', name);
}
