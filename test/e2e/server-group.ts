/** Servers with short timers and explicit joins, and a ledger of writes, for recovery tests. */

import { join } from 'node:path';
import type { LocalCluster } from '../../launch/local-cluster.ts';
import type { AgentMember } from '../../launch/member.ts';
import { fetchJson } from '../../launch/programs.ts';
import { AbortPolling, eventually } from '../../shared/testing/eventually.ts';

/** Settings that detect failures within a second or two, to keep tests short. */
export const FAST_TIMING_FLAGS = [
  '-hcl=performance { raft_multiplier = 1, leave_drain_time = "500ms" }',
  '-hcl=autopilot { server_stabilization_time = "500ms" }',
  '-hcl=gossip_lan { probe_interval = "500ms", probe_timeout = "250ms", suspicion_mult = 2 }',
];

export interface RaftPeerRow {
  readonly ID: string;
  readonly Node: string;
  readonly Address: string;
  readonly Leader: boolean;
  readonly Voter: boolean;
}

/**
 * Adds a server with an empty `retry_join`, without starting it.
 * @param disk the data directory; a new one under a known name simulates a new machine
 */
export async function addServer(
  cluster: LocalCluster,
  name: string,
  address = '127.0.0.1',
  disk = name,
): Promise<AgentMember> {
  const settings = { server: true, retry_join: [], data_dir: join(cluster.folder, disk) };
  const server = await cluster.agent(name, settings, name, ['-dns-port=-1', ...FAST_TIMING_FLAGS]);
  server.address = address;
  return server;
}

/** Starts three servers and waits for them to elect a leader. */
export async function startThree(
  cluster: LocalCluster,
  flags: readonly string[] = [],
): Promise<[AgentMember, AgentMember, AgentMember]> {
  const servers: [AgentMember, AgentMember, AgentMember] = [
    await addServer(cluster, 's1'),
    await addServer(cluster, 's2'),
    await addServer(cluster, 's3'),
  ];
  startAll(servers, ['-bootstrap-expect=3', ...flags]);
  await untilVoters(servers, servers);
  return servers;
}

/** Returns the Raft configuration through this server, or undefined while there is no leader. */
export async function peersOf({ url }: AgentMember): Promise<readonly RaftPeerRow[] | undefined> {
  return (await fetchJson<{ Servers: RaftPeerRow[] }>(`${url}/v1/operator/raft/configuration`))?.Servers;
}

/** Starts the servers in `only`, each with `-retry-join` flags for the others. */
export function startAll(
  servers: readonly AgentMember[],
  flags: readonly string[] = [],
  only: readonly AgentMember[] = servers,
): void {
  for (const server of only) server.start([...joinFlags(servers, server), ...flags]);
}

export function joinFlags(servers: readonly AgentMember[], self: AgentMember): string[] {
  return servers.filter((server) => server !== self).map((server) => `-retry-join=${server.gossipAddress}`);
}

/** Waits until every server in `views` reports a leader and exactly `voters`, at their current addresses. */
export async function untilVoters(
  views: readonly AgentMember[],
  voters: readonly AgentMember[],
): Promise<void> {
  const wanted = voters.map((server) => `${server.name} ${server.rpcAddress} true`).sort();
  for (const view of views) {
    let seen: readonly RaftPeerRow[] | undefined;
    await eventually(
      async () => {
        if (!view.process.isRunning()) throw new AbortPolling(`${view.name} ended`);
        seen = await peersOf(view);
        const rows = seen?.map((row) => `${row.Node} ${row.Address} ${row.Voter}`).sort();
        const hasLeader = seen?.some((row) => row.Leader) ?? false;
        return hasLeader && JSON.stringify(rows) === JSON.stringify(wanted);
      },
      `${view.name} to see the voters ${wanted.join(', ')}`,
    ).catch((error: unknown) => {
      throw new Error(`${String(error)}; it sees ${JSON.stringify(seen)}`);
    });
  }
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
  async write(server: AgentMember, count: number): Promise<void> {
    for (let i = 0; i < count; i++) await eventually(() => this.#put(server), 'a write to be acknowledged');
  }

  /**
   * Writes continuously, ignoring errors.
   * @returns a stop function that waits for the last write
   */
  keepWriting(server: AgentMember): () => Promise<void> {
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
  async missing(server: AgentMember, query = 'consistent'): Promise<readonly string[]> {
    const entries = await eventually(
      () => fetchJson<{ Key: string; Value: string }[]>(`${server.url}/v1/kv/ledger/?recurse&${query}`),
      'the keys',
    );
    const held = new Map(entries.map(({ Key, Value }) => [Key, Buffer.from(Value, 'base64').toString()]));
    return [...this.#acknowledged].filter(([key, value]) => held.get(key) !== value).map(([key]) => key);
  }

  async #put(server: AgentMember): Promise<boolean> {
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
