/** The cluster of the monitoring workload. A secured one has `init`'s settings, and serves HTTPS. */

import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { type LocalCluster, startCluster } from '../../launch/local-cluster.ts';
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
  /** For Consul and nginx. */
  readonly maxConnections: number;
  readonly gatewayProcesses: string;
}

/** The gateway or nginx. */
interface FrontEnd {
  readonly url: URL;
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
}

const AGENTS = ['server1', 'server2', 'server3', 'client1', 'client2'];
const OUTAGE = /no server responds;|failed to list the pool/g;

export async function startMonitoredCluster(
  options: MonitoredOptions,
  cleanup: AsyncDisposableStack,
): Promise<MonitoredCluster> {
  const { consul, isSecured, release } = options;
  const httpsPorts = consul !== undefined && isSecured ? await freePorts(AGENTS.length) : undefined;
  let outages = 0;
  const cluster = cleanup.use(
    await startCluster({
      consul,
      release,
      isSecured,
      servers: 3,
      clients: 2,
      hasGateway: false,
      settings: consul === undefined ? {} : consulSettings(options),
      flagsOf: (name) => (httpsPorts ? [`-https-port=${httpsPorts[AGENTS.indexOf(name)]}`] : []),
      onOutput: (_, text) => {
        outages += text.match(OUTAGE)?.length ?? 0;
      },
    }),
  );
  if (isSecured) setDefaultCACertificates([...getCACertificates(), cluster.readInitFile('client/ca.pem')]);
  const { agents, clients, servers, token } = cluster;
  const serverPorts = servers.map(({ ports }, index) => httpsPorts?.[index] ?? ports.http);
  const frontEnd = await (consul === undefined
    ? startGateway(cluster, options)
    : startBalancer(cluster, serverPorts, options, cleanup));
  return {
    servers,
    clients,
    frontEnd,
    leader: () => cluster.leader(),
    // Consul runs a check on the agent that received its registration.
    urls: consul === undefined ? [frontEnd.url] : clients.map(({ url }) => new URL(url)),
    headers: { 'X-Consul-Token': token },
    caFile: isSecured ? clientFile(cluster, 'ca.pem') : undefined,
    pids: () => [...agents.map(({ process }) => process.pid), ...frontEnd.pids()],
    outages: () => outages,
  };
}

function consulSettings({ isSecured, maxConnections }: MonitoredOptions): object {
  return {
    limits: { http_max_conns_per_client: maxConnections },
    // As in the settings from `init`, HTTPS needs no client certificate.
    ...(isSecured && { verify_incoming: false, verify_incoming_rpc: true }),
  };
}

async function startGateway(cluster: LocalCluster, options: MonitoredOptions): Promise<FrontEnd> {
  const gateway = await cluster.gateway('gateway', {
    GATEWAY_PROCESSES: options.gatewayProcesses,
    ...(options.isSecured && {
      GATEWAY_TLS_CERT: clientFile(cluster, 'cert.pem'),
      GATEWAY_TLS_KEY: clientFile(cluster, 'key.pem'),
    }),
  });
  gateway.start();
  await cluster.waitUntilReady();
  return {
    url: new URL(gateway.url),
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
  { isSecured, maxConnections }: MonitoredOptions,
  cleanup: AsyncDisposableStack,
): Promise<FrontEnd> {
  const urlOf = (port = 0) => new URL(`${isSecured ? 'https' : 'http'}://127.0.0.1:${port}`);
  if (!isNginxInstalled())
    return { url: urlOf(upstreamPorts[0]), pids: () => [], restart: () => Promise.resolve() };
  const [port = 0] = await freePorts(1);
  const options = { port, upstreamPorts, folder: join(folder, 'nginx'), maxClients: maxConnections };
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
