/** A secured cluster with the optional features that use files, sockets or child processes, and the long-running commands. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { LocalCluster, startCluster } from '../../../launch/local-cluster.ts';
import { type Build, commandOf } from '../../../launch/member.ts';
import { type LocalProcess, startProcess } from '../../../launch/process.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { securedConfig, TOKENS } from '../../secured-config.ts';
import { type Peers, S3_SECRET, startPeers } from './peers.ts';

export type Installation = Awaited<ReturnType<typeof install>>;

export interface Program {
  readonly name: string;
  readonly process: LocalProcess;
  start(): void;
}

/** Worker processes are replaced, so only the log shows that they have crashed. */
const CRASH = /^Node\.js v\d/m;

export async function install(build: Build, cleanup: AsyncDisposableStack) {
  const peers = await startPeers(cleanup);
  const crashes: string[] = [];
  const cluster = cleanup.use(
    new LocalCluster({
      release: build,
      token: TOKENS.management,
      env: {
        OTEL_EXPORTER_OTLP_ENDPOINT: `http://${peers.web}`,
        OTEL_BSP_SCHEDULE_DELAY: '500',
        OTEL_METRIC_EXPORT_INTERVAL: '1000',
      },
      onOutput: (name, text) => CRASH.test(text) && crashes.push(`${name}: ${text}`),
    }),
  );
  const path = (...names: string[]) => join(cluster.folder, ...names);
  mkdirSync(path('logs'));
  const [redis = 0, syncPort = 0, singleDns = 0, forkingDns = 0, https = 0] = await freePorts(5);
  const secured = securedConfig(cluster.folder, {
    config_file_service_registration: TOKENS.management,
    agent: TOKENS.management,
  });
  const addAgent = (name: string, own: object) => {
    mkdirSync(path(`${name}.d`));
    const settings = { ...secured, ...agentSettings(path('logs', name), peers), ...own };
    return cluster.agent(name, settings, name, [`-config-dir=${path(`${name}.d`)}`]);
  };
  // With two servers, every write needs both to have recovered.
  const server = await addAgent('server1', {
    ...serverSettings(path('backups'), peers),
    ports: { https },
  });
  await addAgent('server2', serverSettings(path('backups'), peers));
  const client = await addAgent('client', clientSettings(cluster.folder, peers));

  const gatewayEnv = (name: string, dnsPort: number) => ({
    GATEWAY_TOKEN: TOKENS.gateway,
    GATEWAY_DNS_LISTEN: `127.0.0.1:${dnsPort}`,
    GATEWAY_DNS_TOKEN: TOKENS.discovery,
    GATEWAY_DNS_RECURSORS: peers.recursor,
    GATEWAY_STATE_DIR: path(name),
    GATEWAY_ACCESS_LOG: 'json',
    GATEWAY_ACCESS_LOG_FILE: path('logs', `${name}.log`),
    GATEWAY_RATE_LIMIT_TOKEN: '10000/10000',
  });
  await cluster.gateway('gateway', {
    ...gatewayEnv('gateway', singleDns),
    REDIS_URL: `redis://127.0.0.1:${redis}`,
  });
  const forking = await cluster.gateway('forking', {
    ...gatewayEnv('forking', forkingDns),
    GATEWAY_PROCESSES: '2',
  });
  const run = (name: string, command: ReturnType<typeof commandOf>): Program => {
    const env = { CONSUL_HTTP_ADDR: client.url, CONSUL_HTTP_TOKEN: cluster.token, SHELL: '/bin/sh' };
    const spawn = () =>
      cleanup.adopt(startProcess({ name, env, ...command }), (each) => each.stop('SIGTERM', 2000));
    const program = {
      name,
      process: spawn(),
      start() {
        program.process = spawn();
      },
    };
    return program;
  };
  run('redis', {
    program: 'redis-server',
    args: ['--bind', '127.0.0.1', '--port', String(redis), '--save', ''],
  });
  const source = cleanup.use(await startCluster({ servers: 1, hasGateway: false }));
  await cluster.start();

  const [certificate, key, ca] = [
    path('dc1-server-consul-0.pem'),
    path('dc1-server-consul-0-key.pem'),
    path('consul-agent-ca.pem'),
  ];
  const [gatewayHttps = 0] = await freePorts(1);
  const tlsGateway = run(
    'TLS gateway',
    commandOf(build, 'gateway', [
      `-listen=127.0.0.1:${gatewayHttps}`,
      `-tls-cert=${certificate}`,
      `-tls-key=${key}`,
      `-nodes=https://127.0.0.1:${https}`,
      `-nodes-ca=${ca}`,
      '-discovery=false',
    ]),
  );
  writeFileSync(path('kubeconfig'), JSON.stringify(kubeconfig(peers)));
  const sourceAgent = await source.leader();
  const cli = (name: string, ...args: string[]) => run(name, commandOf(build, 'agent', [name, ...args]));
  const commands = {
    watch: cli('watch', '-type=key', '-key=watch', `cat > ${path('watch')}`),
    lock: cli('lock', '-verbose', '-monitor-retry=100', 'lock', 'exec sleep 3600'),
    monitor: cli('monitor'),
    history: cli('history', '-follow', '-key=history/'),
    import: cli('import', '-apply', '-follow', '-only=kv', sourceAgent.url),
    sync: cli(
      'sync',
      'kubernetes',
      '-cluster=test',
      '-all',
      `-kubeconfig=${path('kubeconfig')}`,
      `-listen=127.0.0.1:${syncPort}`,
    ),
  };
  await eventually(() => commands.import.process.output().includes('Following'));
  const programs: Program[] = [
    ...cluster.agents,
    ...cluster.gateways,
    tlsGateway,
    ...Object.values(commands),
  ];
  return {
    cluster,
    server,
    client,
    forking,
    tlsGateway,
    sourceAgent,
    commands,
    programs,
    peers,
    crashes,
    path,
    ca,
    syncPort,
    dnsPorts: { server: server.ports.dns, client: client.ports.dns, gateway: singleDns, forking: forkingDns },
    httpsPorts: { server: https, gateway: gatewayHttps },
  };
}

function agentSettings(logPrefix: string, peers: Peers): object {
  return {
    auto_reload_config: true,
    recursors: [peers.recursor],
    enable_script_checks: true,
    log_file: `${logPrefix}.log`,
    log_rotate_duration: '2s',
    log_rotate_max_files: 2,
    audit: {
      enabled: true,
      sink: { file: { path: `${logPrefix}.audit`, rotate_duration: '2s', rotate_max_files: 2 } },
    },
    // A member that is declared failed loses its locks, as it should.
    gossip_lan: { suspicion_mult: 60 },
  };
}

function serverSettings(backups: string, peers: Peers): object {
  return {
    server: true,
    bootstrap_expect: 2,
    raft_snapshot_threshold: 20,
    raft_snapshot_interval: '1s',
    performance: { raft_multiplier: 2 },
    snapshot_agent: {
      snapshot: { interval: '1s', retain: 2 },
      backup_destinations: { local_storage: [{ path: backups }] },
      aws_storage: {
        s3_bucket: 'backups',
        s3_endpoint: peers.s3.url,
        s3_region: 'test',
        access_key_id: 'test',
        secret_access_key: S3_SECRET,
      },
    },
  };
}

function clientSettings(folder: string, peers: Peers): object {
  const watch = { type: 'key', key: 'agent-watch', token: TOKENS.management };
  return {
    addresses: { http: `127.0.0.1 unix://${join(folder, 'http.sock')}` },
    disable_remote_exec: false,
    docker: { enabled: true, host: `tcp://${peers.docker.address}` },
    telemetry: {
      prometheus_retention_time: '1h',
      statsd_address: peers.statsd,
      statsite_address: peers.statsite,
      dogstatsd_addr: `unix://${join(folder, 'dogstatsd.sock')}`,
    },
    watches: [
      { ...watch, args: ['tee', join(folder, 'agent-watch')] },
      { ...watch, handler_type: 'http', http_handler_config: { path: `http://${peers.web}/watch` } },
    ],
    services: [
      {
        name: 'slow',
        checks: [
          // One script is killed, and the other keeps its pipe busy.
          { args: ['sleep', '1'], interval: '1s', timeout: '100ms' },
          { args: ['sh', '-c', 'while echo output; do sleep 0.5; done'], interval: '1s', timeout: '1h' },
        ],
      },
    ],
  };
}

/** The credential has always expired, so that the plugin runs for every request. */
function kubeconfig(peers: Peers): object {
  const apiVersion = 'client.authentication.k8s.io/v1';
  const status = { token: 'test', expirationTimestamp: '2020-01-01T00:00:00Z' };
  const exec = {
    apiVersion,
    command: 'echo',
    args: [JSON.stringify({ apiVersion, kind: 'ExecCredential', status })],
  };
  return {
    'current-context': 'test',
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test' } }],
    clusters: [{ name: 'test', cluster: { server: `http://${peers.kubernetes.address}` } }],
    users: [{ name: 'test', user: { exec } }],
  };
}
