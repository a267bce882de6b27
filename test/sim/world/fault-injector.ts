/** Injects a schedule's faults into a running simulation and heals each when its time is over. */

import { asNodeId } from '../../../node/raft/core/entry.ts';
import {
  announceRestart,
  type ClientAgent,
  type ServerAgent,
  type SimulationContext,
  USUAL_DISK_MS,
} from './agents.ts';
import { describeFault, type Fault, type Target } from './faults.ts';
import type { Gateway } from './gateways.ts';
import type { Host } from './host.ts';
import { HEALTHY_NETWORK, type Links } from './links.ts';

export interface Process {
  readonly host: Host;
  boot(): void;
  end(): void;
}

export interface SimulatedCluster {
  readonly around: SimulationContext;
  readonly links: Links;
  readonly servers: readonly ServerAgent[];
  readonly agents: readonly ClientAgent[];
  readonly gateways: readonly Gateway[];
  /** All processes, indexed by machine number. */
  readonly machines: readonly Process[];
  /** Adds a server to the cluster, unless the limit has been reached. */
  readonly addServer: () => void;
  readonly trace: (line: string) => void;
}

/** The supervisor's restart delay after a process exits. */
const SUPERVISOR_MS = 400;
/** The minimum number of voters that remain after a server is removed. */
const MIN_VOTERS = 3;

/**
 * Invariant: `#undo` has one entry per active fault. After `heal`, no fault is active and every process is
 * running.
 */
export class FaultInjector {
  readonly #cluster: SimulatedCluster;
  readonly #undo = new Set<() => void>();
  /** Servers with an injected disk fault, which are expected to fail. */
  readonly #failingDisks = new Set<ServerAgent>();
  /** Servers with a flipped bit, each with a function that restores the file. */
  readonly #damaged = new Map<ServerAgent, () => void>();
  /** Servers that are permanently down. */
  readonly #decommissioned = new Set<ServerAgent>();
  #isOver = false;

  constructor(cluster: SimulatedCluster) {
    this.#cluster = cluster;
  }

  schedule(faults: readonly Fault[]): void {
    for (const fault of faults)
      this.#cluster.around.clock.setTimer(fault.atMs, () => {
        if (!this.#isOver) this.#inject(fault);
      });
  }

  isDecommissioned(server: ServerAgent): boolean {
    return this.#decommissioned.has(server);
  }

  /**
   * Handles a fatal Raft error.
   *
   * @returns whether an injected fault explains it
   */
  explains(server: ServerAgent): boolean {
    const damage = this.#damaged.get(server);
    if (damage !== undefined) {
      server.end();
      if (this.#isNeeded(server)) this.#repair(server, damage);
      else this.#replace(server);
      return true;
    }
    if (!this.#failingDisks.delete(server)) return false;
    this.#restart(server, SUPERVISOR_MS, false);
    return true;
  }

  /** Heals all faults and restarts all stopped processes. */
  heal(): void {
    this.#isOver = true;
    this.#cluster.links.weather = HEALTHY_NETWORK;
    for (const undo of [...this.#undo]) undo();
    for (const server of [...this.#failingDisks]) {
      this.#failingDisks.delete(server);
      server.end();
    }
    for (const process of this.#cluster.machines) if (!process.host.isUp) this.#boot(process);
  }

  #inject(fault: Fault): void {
    this.#cluster.trace(describeFault(fault));
    // The table has an entry for each kind, which takes the faults of that kind.
    const act = this.#acts[fault.kind] as (fault: Fault) => void;
    act(fault);
  }

  readonly #acts: { readonly [K in Fault['kind']]: (fault: Extract<Fault, { kind: K }>) => void } = {
    crash: ({ downMs, losesPower, target }) =>
      this.#onServer(target, (server) => this.#restart(server, downMs, losesPower)),
    'crash-all': ({ downMs, losesPower }) => {
      for (const server of this.#cluster.servers)
        if (!this.isDecommissioned(server)) this.#restart(server, downMs, losesPower);
    },
    'crash-agent': ({ agent, downMs }) => this.#restartSome(this.#cluster.agents[agent], downMs),
    'crash-gateway': ({ downMs, gateway }) => this.#restartSome(this.#cluster.gateways[gateway], downMs),
    pause: ({ forMs, target }) => this.#onServer(target, ({ host }) => host.pause(forMs)),
    isolate: ({ direction, forMs, target }) =>
      this.#onServer(target, (server) => this.#isolate(server, direction, forMs)),
    cut: ({ forMs, from, isOneWay, to }) =>
      this.#onPair(from, to, (a, b) => this.#cut(a, b, isOneWay, forMs)),
    partition: ({ forMs, side }) => {
      const { machines } = this.#cluster;
      const near = machines.filter((_, i) => side.includes(i));
      const rest = machines.filter((_, i) => !side.includes(i));
      for (const a of near) for (const b of rest) this.#cut(a.host, b.host, false, forMs);
    },
    clog: ({ extraMs, forMs, from, to }) =>
      this.#onPair(from, to, (a, b) => {
        this.#cluster.links.clog(a.ip, b.ip, extraMs);
        this.#later(forMs, () => this.#cluster.links.clog(a.ip, b.ip, -extraMs));
      }),
    weather: ({ forMs, weather }) => {
      const { links } = this.#cluster;
      links.weather = weather;
      this.#later(forMs, () => {
        if (links.weather === weather) links.weather = HEALTHY_NETWORK;
      });
    },
    skew: ({ error, machine }) => this.#cluster.machines[machine]?.host.skew(error),
    jump: ({ byMs, machine }) => this.#cluster.machines[machine]?.host.jump(byMs),
    'slow-disk': ({ forMs, maxDelayMs, target }) =>
      this.#onServer(target, ({ disks }) => {
        disks.maxDelayMs = maxDelayMs;
        this.#later(forMs, () => {
          disks.maxDelayMs = USUAL_DISK_MS;
        });
      }),
    'slow-disks': ({ forMs, maxMs, minMs }) => {
      for (const { disk } of this.#cluster.servers) {
        disk.delaySyncs([minMs, maxMs]);
        this.#later(forMs, () => disk.delaySyncs(undefined));
      }
    },
    'slow-apply': ({ commandMs, forMs, target }) =>
      this.#onServer(target, (server) => {
        server.commandMs = commandMs;
        this.#later(forMs, () => {
          server.commandMs = 0;
        });
      }),
    'lose-responses': ({ forMs }) => {
      const { http } = this.#cluster.around;
      http.lossesOfResponses++;
      this.#later(forMs, () => http.lossesOfResponses--);
    },
    'full-disk': ({ leftBytes, target }) =>
      this.#onServer(target, (server) => {
        this.#failingDisks.add(server);
        server.disk.fillUpAfter(leftBytes);
      }),
    'failing-sync': ({ afterSyncs, target }) =>
      this.#onServer(target, (server) => {
        this.#failingDisks.add(server);
        server.disk.failSyncAfter(afterSyncs);
      }),
    'bit-flip': ({ at, downMs, target }) =>
      this.#onServer(target, (server) => {
        // At most one per run, because no cluster survives corruption on a majority of disks.
        if (this.#damaged.size > 0) return;
        this.#restart(server, downMs, false);
        this.#flipBit(server, at);
      }),
    transfer: () => this.#onServer('leader', ({ node }) => this.#note(node?.transferLeadership())),
    snapshot: ({ target }) => this.#onServer(target, ({ node }) => this.#note(node?.takeSnapshot())),
    'remove-server': ({ target }) => this.#onServer(target, (server) => this.#remove(server)),
    'add-server': () => this.#cluster.addServer(),
  };

  #note(work: Promise<unknown> | undefined): void {
    work?.catch((error: unknown) => this.#cluster.trace(`  ${String(error)}`));
  }

  #remove(server: ServerAgent): void {
    const leader = this.#cluster.servers.find((each) => each.isLeader)?.node;
    const voters = leader?.status().peers.filter((peer) => peer.isVoter) ?? [];
    if (leader === undefined || voters.length <= MIN_VOTERS) return;
    // An operator would not remove a server if the remaining ones could never form a quorum.
    const remaining = voters
      .filter(({ id }) => id !== asNodeId(server.peer.id))
      .map(({ id }) => id as string);
    const healthy = this.#cluster.servers.filter(
      (each) => remaining.includes(each.peer.id) && !this.#decommissioned.has(each),
    );
    if (2 * healthy.length <= remaining.length) return;
    this.#note(leader.changeMembership({ kind: 'remove', id: asNodeId(server.peer.id) }));
  }

  #flipBit(server: ServerAgent, at: number): void {
    const paths = server.disk.paths().filter((path) => (server.disk.contents(path)?.length ?? 0) > 0);
    const sizes = paths.map((path) => server.disk.contents(path)?.length ?? 0);
    let bit = Math.floor(at * 8 * sizes.reduce((sum, size) => sum + size, 0));
    for (const [i, path] of paths.entries()) {
      const size = sizes[i] ?? 0;
      if (bit >= 8 * size) {
        bit -= 8 * size;
        continue;
      }
      const before = new Uint8Array(server.disk.contents(path) ?? []);
      const bytes = before.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      server.disk.plant(path, bytes);
      this.#damaged.set(server, () => server.disk.plant(path, before));
      this.#cluster.trace(`bit ${bit} of ${path} on ${server.host.name} has changed`);
      return;
    }
  }

  /**
   * Whether quorum may depend on this server, in which case an operator would restore its files instead of
   * replacing it. A stopped or lagging server may have a membership change in its log that requires this one.
   */
  #isNeeded(server: ServerAgent): boolean {
    const others = this.#cluster.servers.filter((each) => each !== server && !this.#decommissioned.has(each));
    if (others.some(({ node }) => node === undefined)) return true;
    const known = others.flatMap(({ node }) => node?.status() ?? []);
    if (new Set(known.map(({ configurationIndex }) => configurationIndex)).size > 1) return true;
    const newest = known.toSorted((a, b) => b.configurationIndex - a.configurationIndex)[0];
    const voters = newest?.peers.filter(({ isVoter }) => isVoter).map(({ id }) => id as string) ?? [];
    const voting = others.filter(({ peer }) => voters.includes(peer.id));
    return voters.length === 0 || 2 * voting.length <= voters.length;
  }

  #repair(server: ServerAgent, repair: () => void): void {
    this.#cluster.trace(`${server.host.name} refuses its damaged files, which are brought back`);
    repair();
    this.#cluster.around.clock.setTimer(SUPERVISOR_MS, () => this.#boot(server));
  }

  #replace(server: ServerAgent): void {
    this.#cluster.trace(`${server.host.name} refuses its damaged files and is replaced`);
    this.#decommissioned.add(server);
    this.#cluster.around.oracle.forget(server.host.name);
    this.#cluster.addServer();
  }

  #isolate({ host }: ServerAgent, direction: 'both' | 'out' | 'in', forMs: number): void {
    for (const other of this.#cluster.servers) {
      if (other.host === host) continue;
      if (direction === 'in') this.#cut(other.host, host, true, forMs);
      else this.#cut(host, other.host, direction === 'out', forMs);
    }
  }

  #cut(a: Host, b: Host, isOneWay: boolean, forMs: number): void {
    const { links } = this.#cluster;
    links.cut(a.ip, b.ip);
    if (!isOneWay) links.cut(b.ip, a.ip);
    this.#later(forMs, () => {
      links.heal(a.ip, b.ip);
      if (!isOneWay) links.heal(b.ip, a.ip);
    });
  }

  #restart(process: Process, downMs: number, losesPower: boolean): void {
    if (!process.host.isUp) return;
    process.host.hasPower = !losesPower;
    process.end();
    this.#later(downMs, () => this.#boot(process));
  }

  #restartSome(process: Process | undefined, downMs: number): void {
    if (process !== undefined) this.#restart(process, downMs, false);
  }

  #boot(process: Process): void {
    if (process.host.isUp || [...this.#decommissioned].some((server) => server === process)) return;
    this.#cluster.trace(`${process.host.name} starts again`);
    process.boot();
    announceRestart(process.host, this.#cluster.around);
  }

  #later(ms: number, undo: () => void): void {
    const once = () => {
      if (this.#undo.delete(once)) undo();
    };
    this.#undo.add(once);
    this.#cluster.around.clock.setTimer(ms, once);
  }

  #onServer(target: Target, act: (server: ServerAgent) => void): void {
    const eligible = this.#cluster.servers.filter(
      (server) => server.isReady && !this.isDecommissioned(server),
    );
    const server =
      target === 'leader'
        ? eligible.find((each) => each.isLeader)
        : target === 'follower'
          ? eligible.find((each) => !each.isLeader)
          : eligible.find((each) => each === this.#cluster.servers[target]);
    if (server === undefined) return;
    this.#cluster.trace(`  on ${server.host.name}`);
    act(server);
  }

  #onPair(from: number, to: number, act: (a: Host, b: Host) => void): void {
    const a = this.#cluster.machines[from];
    const b = this.#cluster.machines[to];
    if (a !== undefined && b !== undefined) act(a.host, b.host);
  }
}
