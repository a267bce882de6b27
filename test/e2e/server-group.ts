/** Server processes for recovery tests, each with its own loopback address and data directory. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { AGENT_PROGRAM, type AgentPorts, fetchJson, freePorts } from '../../launch/pool.ts';
import { type LocalProcess, startProcess } from '../../launch/process.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';
import { type CliResult, cli } from './agent-process.ts';

/** Settings that detect failures within a second or two, to keep tests short. */
export const FAST_TIMING_FLAGS = [
  '-hcl=performance { raft_multiplier = 1, leave_drain_time = "500ms" }',
  '-hcl=autopilot { server_stabilization_time = "500ms" }',
  '-hcl=gossip_lan { probe_interval = "500ms", probe_timeout = "250ms", suspicion_mult = 2 }',
];

export interface ServerSpec {
  /** Node name. */
  readonly name: string;
  /** Loopback address to bind and to advertise: 127.0.0.N. */
  readonly address: string;
  /** Data directory, relative to the group's root. A new one simulates a new machine. */
  readonly disk: string;
}

export interface RaftPeerRow {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Leader: boolean;
  readonly Voter: boolean;
}

/** A server's address, data directory and current process. */
export class GroupServer {
  readonly name: string;
  readonly dataDir: string;
  address: string;
  ports: AgentPorts;
  #process: LocalProcess | undefined;
  #isRetired = false;

  constructor(place: ServerSpec, dataDir: string, ports: AgentPorts) {
    this.name = place.name;
    this.address = place.address;
    this.dataDir = dataDir;
    this.ports = ports;
  }

  get url(): string {
    return `http://${this.address}:${this.ports.http}`;
  }

  get gossipAddress(): string {
    return `${this.address}:${this.ports.serfLan}`;
  }

  get rpcAddress(): string {
    return `${this.address}:${this.ports.server}`;
  }

  get process(): LocalProcess {
    if (this.#process === undefined) throw new Error(`${this.name} was never started`);
    return this.#process;
  }

  /** @param flags appended to the name, address, port and timing flags */
  start(flags: readonly string[]): void {
    // A timed-out test keeps running after cleanup.
    if (this.#isRetired) throw new Error(`${this.name} was retired`);
    this.#process = startProcess({
      name: this.name,
      args: [
        AGENT_PROGRAM,
        'agent',
        '-server',
        `-node=${this.name}`,
        `-data-dir=${this.dataDir}`,
        `-bind=${this.address}`,
        `-client=${this.address}`,
        `-http-port=${this.ports.http}`,
        '-dns-port=-1',
        `-server-port=${this.ports.server}`,
        `-serf-lan-port=${this.ports.serfLan}`,
        `-serf-wan-port=${this.ports.serfWan}`,
        '-retry-interval=1s',
        ...FAST_TIMING_FLAGS,
        ...flags,
      ],
    });
  }

  /** Simulates a crash. */
  async crash(): Promise<void> {
    this.process.kill('SIGKILL');
    await this.process.exited;
  }

  /** Kills the server and prevents restarts. */
  async retire(): Promise<void> {
    this.#isRetired = true;
    if (this.#process?.isRunning()) await this.crash();
  }

  /** Assigns a new address and ports to a stopped server. */
  async moveTo(address: string): Promise<void> {
    this.address = address;
    this.ports = (await freePorts(1))(0);
  }

  cli(...args: string[]): Promise<CliResult> {
    return cli(this, ...args);
  }

  /** Returns the Raft configuration through this server, or undefined while there is no leader. */
  async peers(query = ''): Promise<readonly RaftPeerRow[] | undefined> {
    const response = await fetchJson<{ Servers: RaftPeerRow[] }>(
      `${this.url}/v1/operator/raft/configuration${query}`,
    );
    return response?.Servers;
  }
}

export interface ServerGroup {
  readonly root: string;
  place(place: ServerSpec): Promise<GroupServer>;
  /** Kills the remaining processes and removes their data. */
  close(): Promise<void>;
}

export function createServerGroup(): ServerGroup {
  const root = mkdtempSync(join(tmpdir(), 'proconsul-recovery-'));
  const servers: GroupServer[] = [];
  return {
    root,
    async place(place) {
      const server = new GroupServer(place, join(root, place.disk), (await freePorts(1))(0));
      servers.push(server);
      return server;
    },
    async close() {
      await Promise.all(servers.map((server) => server.retire()));
      rmSync(root, { recursive: true, force: true });
    },
  };
}

/** Starts three servers and waits for them to elect a leader. */
export async function startThree(
  group: ServerGroup,
  flags: readonly string[] = [],
): Promise<[GroupServer, GroupServer, GroupServer]> {
  const one = await group.place({ name: 's1', address: '127.0.0.1', disk: 'disk1' });
  const two = await group.place({ name: 's2', address: '127.0.0.1', disk: 'disk2' });
  const three = await group.place({ name: 's3', address: '127.0.0.1', disk: 'disk3' });
  const servers: [GroupServer, GroupServer, GroupServer] = [one, two, three];
  startAll(servers, ['-bootstrap-expect=3', ...flags]);
  await untilVoters(servers, servers);
  return servers;
}

/** Starts the servers in `only`, each with `-retry-join` flags for the others. */
export function startAll(
  servers: readonly GroupServer[],
  flags: readonly string[] = [],
  only: readonly GroupServer[] = servers,
): void {
  for (const server of only) server.start([...joinFlags(servers, server), ...flags]);
}

export function joinFlags(servers: readonly GroupServer[], self: GroupServer): string[] {
  return servers.filter((server) => server !== self).map((server) => `-retry-join=${server.gossipAddress}`);
}

/** Waits until every server in `views` reports a leader and exactly `voters`, at their current addresses. */
export async function untilVoters(
  views: readonly GroupServer[],
  voters: readonly GroupServer[],
): Promise<void> {
  const wanted = voters.map((server) => `${server.name} ${server.rpcAddress} true`).sort();
  for (const view of views) {
    let seen: readonly RaftPeerRow[] | undefined;
    await eventually(
      async () => {
        if (!view.process.isRunning()) throw new AbortPolling(`${view.name} ended`);
        seen = await view.peers();
        const rows = seen?.map((row) => `${row.Node} ${row.Address} ${row.Voter}`).sort();
        const hasLeader = seen?.some((row) => row.Leader) ?? false;
        return hasLeader && JSON.stringify(rows) === JSON.stringify(wanted);
      },
      `${view.name} to see the voters ${wanted.join(', ')}`,
    ).catch((error: unknown) => {
      throw new Error(
        `${String(error)}; it sees ${JSON.stringify(seen)}\n${voters.map((voter) => voter.process.output().slice(-4000)).join('\n')}`,
      );
    });
  }
}

/** Waits until one of the servers is reported as the leader. */
export async function leaderOf(servers: readonly GroupServer[]): Promise<GroupServer> {
  return eventually(async () => {
    for (const server of servers) {
      const address = await fetchJson<string>(`${server.url}/v1/status/leader`);
      const leader = servers.find((candidate) => candidate.rpcAddress === address);
      if (leader !== undefined) return leader;
    }
    return undefined;
  }, 'a leader');
}

/** Writes keys and records the acknowledged ones, to verify them after a fault. */
export class Ledger {
  readonly #acknowledged = new Map<string, string>();
  #next = 0;

  get size(): number {
    return this.#acknowledged.size;
  }

  /** Number of unacknowledged writes. */
  get refused(): number {
    return this.#next - this.#acknowledged.size;
  }

  /** Writes through `server` until `count` more keys were acknowledged. */
  async write(server: GroupServer, count: number): Promise<void> {
    for (let i = 0; i < count; i++) await eventually(() => this.#put(server), 'a write to be acknowledged');
  }

  /**
   * Writes continuously, ignoring errors.
   * @returns a stop function that waits for the last write
   */
  keepWriting(server: GroupServer): () => Promise<void> {
    let isDone = false;
    const run = (async () => {
      while (!isDone) await this.#put(server);
    })();
    return async () => {
      isDone = true;
      await run;
    };
  }

  /** Returns the acknowledged keys that are missing or wrong on `server`. Reads are consistent by default. */
  async missing(server: GroupServer, query = 'consistent'): Promise<readonly string[]> {
    const entries = await eventually(
      () => fetchJson<{ Key: string; Value: string }[]>(`${server.url}/v1/kv/ledger/?recurse&${query}`),
      'the keys',
    );
    const held = new Map(entries.map(({ Key, Value }) => [Key, Buffer.from(Value, 'base64').toString()]));
    return [...this.#acknowledged].filter(([key, value]) => held.get(key) !== value).map(([key]) => key);
  }

  async #put(server: GroupServer): Promise<boolean> {
    const n = this.#next++;
    const key = `ledger/${String(n).padStart(6, '0')}`;
    const value = `value ${n}`;
    try {
      const response = await fetch(`${server.url}/v1/kv/${key}`, { method: 'PUT', body: value });
      const isDone = response.status === 200 && (await response.text()).trim() === 'true';
      if (isDone) this.#acknowledged.set(key, value);
      return isDone;
    } catch {
      // The outcome is unknown, so the write counts as unacknowledged.
      return false;
    }
  }
}
