/** Lists servers by datacenter: the local ones from the LAN pool and remote ones from the WAN pool. */

import { distanceSeconds } from '../../shared/catalog/distance.ts';
import { type Env, randomInt } from '../../shared/env.ts';
import type { GossipPool } from '../gossip/types.ts';
import { forwardingTargets } from '../rpc/identity/datacenter-names.ts';
import type { PoolMember, ServerMember } from '../rpc/server-members.ts';
import { serverMember } from '../rpc/server-members.ts';

interface MemberList {
  members(): readonly PoolMember[];
}

type WanPool = MemberList & Pick<GossipPool, 'coordinate' | 'coordinateOf'>;

export class Datacenters {
  readonly #own: string;
  readonly #lan: MemberList;
  readonly #wan: WanPool | undefined;
  readonly #env: Env;

  constructor(own: string, lan: MemberList, wan: WanPool | undefined, env: Env) {
    this.#own = own;
    this.#lan = lan;
    this.#wan = wan;
    this.#env = env;
  }

  /** The local datacenter's servers in any status, until they are reaped. */
  localServers(): readonly ServerMember[] {
    return serversOf(this.#lan).filter((server) => server.datacenter === this.#own);
  }

  /**
   * RPC addresses of the live servers of another datacenter, in random order so that load spreads.
   *
   * @throws ConsulError if they belong to several clusters
   */
  remoteAddresses(datacenter: string): readonly string[] {
    const alive = forwardingTargets(datacenter, this.#wan?.members() ?? []).flatMap(
      (member) => serverMember(member) ?? [],
    );
    const start = randomInt(this.#env.random, Math.max(1, alive.length));
    return [...alive.slice(start), ...alive.slice(0, start)].map((server) => server.address);
  }

  isKnown(datacenter: string): boolean {
    return datacenter === this.#own || this.#wanServers().some((server) => server.datacenter === datacenter);
  }

  /** The local datacenter first, then the others by median round-trip time: unknown last, ties by name. */
  names(): string[] {
    const others = new Set(this.#wanServers().map((server) => server.datacenter));
    others.delete(this.#own);
    const seconds = this.#wan && medianDistances(this.#wan);
    const distanceTo = (datacenter: string): number => seconds?.get(datacenter) ?? Number.MAX_VALUE;
    return [this.#own, ...[...others].sort().sort((a, b) => distanceTo(a) - distanceTo(b))];
  }

  #wanServers(): readonly ServerMember[] {
    return this.#wan === undefined ? [] : serversOf(this.#wan).filter((server) => server.status !== 'left');
  }
}

/** Median round-trip time in seconds per datacenter, over the servers that have a coordinate. */
function medianDistances(wan: WanPool): Map<string, number | undefined> {
  const own = wan.coordinate();
  const servers = wan.members().flatMap((member) => {
    const server = serverMember(member);
    const coordinate = wan.coordinateOf(member.name);
    if (server === undefined || server.status === 'left' || coordinate === undefined) return [];
    return { datacenter: server.datacenter, seconds: distanceSeconds(own, coordinate) };
  });
  servers.sort((a, b) => a.seconds - b.seconds);
  const groups = Map.groupBy(servers, ({ datacenter }) => datacenter);
  return new Map([...groups].map(([name, group]) => [name, group[Math.floor(group.length / 2)]?.seconds]));
}

function serversOf(pool: MemberList): readonly ServerMember[] {
  return pool
    .members()
    .map(serverMember)
    .filter((server) => server !== undefined);
}
