/** Serf's member table. Unlike SWIM's node table, it retains departed members and tracks leave intents. */

import { type Random, randomInt } from '../../../shared/env.ts';
import { parseDurationMs } from '../../../shared/formats/durations.ts';
import { ipText } from '../../../shared/formats/ip.ts';
import { OWN_VERSIONS, type Versions } from '../codec/messages.ts';
import { decodeTags, type Tags } from '../codec/serf-messages.ts';
import type { NodeSnapshot } from '../swim/context.ts';
import type { GossipMember, GossipTimers, MemberStatus } from '../types.ts';

export interface SerfMember {
  readonly name: string;
  address: Uint8Array;
  host: string;
  port: number;
  tags: Tags;
  versions: Versions;
  status: MemberStatus;
  /** Lamport time of the last intent that decided the status. */
  statusLTime: bigint;
  /** When it failed or left; meaningless while alive. */
  goneAtMs: number;
}

/** Invariant: `#list` is undefined or shows exactly the present members. */
export class MemberTable {
  readonly #byName = new Map<string, SerfMember>();
  /** The member that last announced each node ID. */
  readonly #byId = new Map<string, SerfMember>();
  #list: readonly GossipMember[] | undefined;

  get size(): number {
    return this.#byName.size;
  }

  get(name: string): SerfMember | undefined {
    return this.#byName.get(name);
  }

  values(): Iterable<SerfMember> {
    return this.#byName.values();
  }

  add(member: SerfMember): void {
    this.#byName.set(member.name, member);
    this.#list = undefined;
  }

  /** The live member with this `id` tag. */
  holderOf(id: string): SerfMember | undefined {
    const member = this.#byId.get(id);
    return member?.status === 'alive' ? member : undefined;
  }

  /** Copies the address, tags and versions from the SWIM node. */
  update(member: SerfMember, node: NodeSnapshot): void {
    this.#releaseId(member);
    member.address = node.address;
    member.host = node.host;
    member.port = node.port;
    member.tags = decodeTags(node.meta);
    member.versions = node.versions;
    if (member.tags.id) this.#byId.set(member.tags.id, member);
    this.#list = undefined;
  }

  /** Must follow every other change of a member's fields. */
  changed(): void {
    this.#list = undefined;
  }

  erase(name: string): void {
    this.#releaseId(this.#byName.get(name));
    this.#byName.delete(name);
    this.#list = undefined;
  }

  withStatus(status: MemberStatus): SerfMember[] {
    return [...this.#byName.values()].filter((member) => member.status === status);
  }

  /** The public member list in insertion order, cached until the table changes. */
  list(): readonly GossipMember[] {
    this.#list ??= Array.from(this.#byName.values(), publicMember);
    return this.#list;
  }

  #releaseId(member: SerfMember | undefined): void {
    const id = member?.tags.id ?? '';
    if (this.#byId.get(id) === member) this.#byId.delete(id);
  }
}

export function publicMember(member: SerfMember): GossipMember {
  const { name, host, port, tags, status, versions } = member;
  return { name, address: host, port, tags, status, versions };
}

/** Converts a node announced by a peer into a member for the merge check. */
export function claimedMember(
  name: string,
  claim: {
    readonly address: Uint8Array;
    readonly port: number;
    readonly meta: Uint8Array;
    readonly versions: Versions | undefined;
  },
  status: MemberStatus,
): GossipMember {
  return {
    name,
    address: ipText(claim.address) ?? '',
    port: claim.port,
    tags: decodeTags(claim.meta),
    status,
    versions: claim.versions ?? OWN_VERSIONS,
  };
}

/** The tag with which a member overrides its own reconnect timeout. */
const RECONNECT_TIMEOUT_TAG = 'rc_tm';

/** Whether a failed member is past the reconnect timeout, or a left member past the tombstone timeout. */
export function isExpired(member: SerfMember, timers: GossipTimers, nowMs: number): boolean {
  const goneMs = nowMs - member.goneAtMs;
  if (member.status === 'left') return goneMs > timers.tombstoneTimeoutMs;
  if (member.status !== 'failed') return false;
  return goneMs > (ownReconnectTimeoutMs(member) ?? timers.reconnectTimeoutMs);
}

/** Picks a random failed member with probability failed / alive, and otherwise returns undefined. */
export function reconnectCandidate(
  failed: readonly SerfMember[],
  alive: number,
  random: Random,
): SerfMember | undefined {
  if (failed.length === 0) return undefined;
  const probability = alive === 0 ? 1 : failed.length / alive;
  if (random.next() > probability) return undefined;
  return failed[randomInt(random, failed.length)];
}

function ownReconnectTimeoutMs(member: SerfMember): number | undefined {
  const text = member.tags[RECONNECT_TIMEOUT_TAG];
  if (text === undefined || text === '') return undefined;
  try {
    return parseDurationMs(text);
  } catch {
    // An invalid duration falls back to the pool's timeout.
    return undefined;
  }
}
