/** Real servers in this process: real TCP on loopback, real Raft in memory, a fake LAN pool. For tests. */

import { randomUuid } from '../../../shared/env.ts';
import { createLogger, formatLogLine, type Logger } from '../../../shared/log.ts';
import { DEFAULT_AUTOPILOT } from '../../../shared/model/autopilot.ts';
import { eventually } from '../../../shared/testing/eventually.ts';
import { freePorts } from '../../../shared/testing/ports.ts';
import { stallTolerantEnv } from '../../../shared/testing/stall-tolerant-env.ts';
import { DEFAULT_CONFIG } from '../../config/testing/default-config.ts';
import { Metrics } from '../../lib/metrics.ts';
import { type ClientBackend, createClientBackend } from '../../rpc/client-backend.ts';
import type { Server, ServerOptions } from '../options.ts';
import { createServer } from '../server.ts';
import { clientTags, FakeLan, fakeMember, serverTags } from './fake-gossip.ts';

export interface TestServer {
  readonly name: string;
  readonly id: string;
  readonly port: number;
  readonly server: Server;
}

/** Replaces a killed leader quickly, but tolerates short pauses on a busy machine. */
const TIMING = { heartbeatMs: 30, electionMs: 500, voteHoldMs: 150, leaseMs: 100 };

export class TestCluster {
  readonly lan = new FakeLan();
  readonly servers: TestServer[] = [];
  readonly env = stallTolerantEnv();
  readonly #clients: ClientBackend[] = [];
  /** Everything that was logged, formatted without time. */
  readonly lines: string[] = [];

  /** Starts a server; it appears in the pool before it runs, as a gossiping agent does. */
  async addServer(name: string, options: Partial<ServerOptions> = {}): Promise<TestServer> {
    const [port = 0] = await freePorts(1);
    const id = randomUuid(this.env.random);
    const server = createServer({
      ...DEFAULT_CONFIG,
      nodeName: name,
      nodeId: id,
      ports: { ...DEFAULT_CONFIG.ports, server: port },
      dataDir: undefined,
      raftTiming: TIMING,
      lan: this.lan.pool(name),
      wan: undefined,
      env: this.env,
      log: this.#log('agent.server'),
      autopilot: { ...DEFAULT_AUTOPILOT, ServerStabilizationTime: 0 },
      leaveDrainTimeMs: 10,
      metrics: new Metrics(),
      onFatal: (error) => void this.lines.push(`fatal: ${error.message}`),
      ...options,
    });
    const started = { name, id, port, server };
    this.servers.push(started);
    await server.start();
    const tags = serverTags(id, port, options.bootstrapExpect);
    const role = options.readReplica === true && { read_replica: '1' };
    this.lan.set(fakeMember(name, { ...tags, ...role, dc: options.datacenter ?? 'dc1' }));
    return started;
  }

  /** Three servers that expect each other. */
  async startThree(options: Partial<ServerOptions> = {}): Promise<void> {
    for (const name of ['n1', 'n2', 'n3']) await this.addServer(name, { bootstrapExpect: 3, ...options });
    await this.leader();
  }

  addClient(name: string, rpcHoldTimeoutMs = 7000): ClientBackend {
    const client = createClientBackend({
      datacenter: 'dc1',
      lan: this.lan.pool(name),
      env: this.env,
      log: this.#log('agent.client'),
      rpcHoldTimeoutMs,
    });
    this.#clients.push(client);
    this.lan.set(fakeMember(name, clientTags(randomUuid(this.env.random))));
    client.start();
    return client;
  }

  /** Stops a server without leaving, and marks it failed in gossip. */
  async kill(victim: TestServer): Promise<void> {
    this.servers.splice(this.servers.indexOf(victim), 1);
    await victim.server.stop();
    this.lan.setStatus(victim.name, 'failed');
  }

  async leader(): Promise<TestServer> {
    return eventually(() => this.servers.find(({ server }) => server.isLeader()));
  }

  async follower(): Promise<TestServer> {
    await this.leader();
    return eventually(() =>
      this.servers.find(({ server }) => !server.isLeader() && server.raft.status().leader !== undefined),
    );
  }

  async stop(): Promise<void> {
    for (const client of this.#clients) client.stop();
    await Promise.all(this.servers.map(({ server }) => server.stop()));
  }

  #log(name: string): Logger {
    const sink = {
      wants: () => true,
      write: (record: Parameters<typeof formatLogLine>[0]) =>
        void this.lines.push(formatLogLine(record).slice(25)),
    };
    return createLogger(name, [sink], () => 0);
  }
}
