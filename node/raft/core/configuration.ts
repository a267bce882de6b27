/** Raft membership: servers, voters and single-server configuration changes. */

import type { LogIndex, MembershipChange, NodeId, RaftPeer } from '../types.ts';
import { asIndex, asNodeId } from './entry.ts';

/** The membership established by the entry at `index`. */
export interface Configuration {
  readonly index: LogIndex;
  readonly peers: readonly RaftPeer[];
}

/** Far above any real cluster size. Bounds memory use on a corrupt entry. */
const MAX_PEERS = 1024;
const FORMAT_VERSION = 1;

/** JSON `{"Version":1,"Servers":[{"ID","Address","Voter"}]}`. */
export function encodePeers(peers: readonly RaftPeer[]): Uint8Array {
  const Servers = peers.map((peer) => ({ ID: peer.id, Address: peer.address, Voter: peer.isVoter }));
  return new TextEncoder().encode(JSON.stringify({ Version: FORMAT_VERSION, Servers }));
}

/** @throws Error if the bytes are not in the format of `encodePeers` */
export function decodePeers(bytes: Uint8Array): readonly RaftPeer[] {
  const value: unknown = JSON.parse(new TextDecoder('utf-8', { fatal: true }).decode(bytes));
  if (!isRecord(value) || value.Version !== FORMAT_VERSION || !Array.isArray(value.Servers))
    throw new Error('unknown configuration format');
  if (value.Servers.length > MAX_PEERS) throw new Error('configuration has too many servers');
  return value.Servers.map((server: unknown) => {
    if (
      !isRecord(server) ||
      typeof server.ID !== 'string' ||
      typeof server.Address !== 'string' ||
      typeof server.Voter !== 'boolean'
    )
      throw new Error('malformed server in configuration');
    return { id: asNodeId(server.ID), address: server.Address, isVoter: server.Voter };
  });
}

export const findPeer = (peers: readonly RaftPeer[], id: NodeId): RaftPeer | undefined =>
  peers.find((peer) => peer.id === id);

export const isVoterIn = (peers: readonly RaftPeer[], id: NodeId): boolean =>
  findPeer(peers, id)?.isVoter === true;

export function voterIds(peers: readonly RaftPeer[]): readonly NodeId[] {
  return peers.filter((peer) => peer.isVoter).map((peer) => peer.id);
}

/** Votes needed for a decision among `voters` servers. */
export const quorumOf = (voters: number): number => Math.floor(voters / 2) + 1;

/**
 * The highest value that a quorum of the voters has reached.
 *
 * @param reachedBy returns a voter's value, such as its match index
 * @returns −Infinity if there are no voters
 */
export function quorumValue(peers: readonly RaftPeer[], reachedBy: (id: NodeId) => number): number {
  const values: number[] = [];
  for (const peer of peers) {
    if (!peer.isVoter) continue;
    // An insertion sort, in descending order: every read checks the lease, and `sort` is slow to set up.
    const value = reachedBy(peer.id);
    let at = values.length;
    for (; at > 0 && (values[at - 1] ?? value) < value; at--) values[at] = values[at - 1] ?? value;
    values[at] = value;
  }
  return values[quorumOf(values.length) - 1] ?? Number.NEGATIVE_INFINITY;
}

/**
 * Applies one membership change. At most one voter is added or removed, so every old quorum overlaps every
 * new quorum (Ongaro's thesis, §4.1).
 *
 * @returns the new peers, or an error message
 */
export function changedPeers(
  peers: readonly RaftPeer[],
  change: MembershipChange,
): readonly RaftPeer[] | string {
  const next = change.kind === 'add' ? withPeer(peers, change.peer) : withoutPeer(peers, change.id);
  if (typeof next === 'string') return next;
  if (!next.some((peer) => peer.isVoter)) return 'need at least one voter in configuration';
  return next;
}

function withPeer(peers: readonly RaftPeer[], added: RaftPeer): readonly RaftPeer[] | string {
  if (added.id === '') return 'empty server ID in configuration';
  if (added.address === '') return 'empty server address in configuration';
  if (peers.some((peer) => peer.id !== added.id && peer.address === added.address))
    return `found duplicate address in configuration: ${added.address}`;
  if (findPeer(peers, added.id) === undefined) {
    if (peers.length >= MAX_PEERS) return 'configuration has too many servers';
    return [...peers, added];
  }
  return peers.map((peer) => (peer.id === added.id ? added : peer));
}

function withoutPeer(peers: readonly RaftPeer[], id: NodeId): readonly RaftPeer[] | string {
  if (findPeer(peers, id) === undefined) return `id "${id}" was not found in the Raft configuration`;
  return peers.filter((peer) => peer.id !== id);
}

/**
 * The configurations in the log.
 *
 * A configuration takes effect when it is appended, so truncating the log restores the previous one.
 * Invariant: `#known` is non-empty and sorted by index. Its first element is never truncated: it comes from a
 * snapshot or a manual recovery, or is the empty configuration of a new server.
 */
export class ConfigurationHistory {
  #known: Configuration[];

  constructor(base: Configuration = { index: asIndex(0), peers: [] }) {
    this.#known = [base];
  }

  get current(): Configuration {
    return this.#known[this.#known.length - 1] as Configuration;
  }

  append(configuration: Configuration): void {
    this.#known.push(configuration);
  }

  /** Discards the configurations at or after `index`. */
  truncateFrom(index: LogIndex): void {
    while (this.#known.length > 1 && this.current.index >= index) this.#known.pop();
    const base = this.#known[0] as Configuration;
    if (base.index >= index) this.#known[0] = { index: asIndex(index - 1), peers: base.peers };
  }

  /** Discards the configurations older than the one in effect at `index`. */
  compactTo(index: LogIndex): void {
    while (this.#known.length > 1 && (this.#known[1] as Configuration).index <= index) this.#known.shift();
  }

  /** Returns the configuration in effect at `index`. */
  at(index: LogIndex): Configuration {
    return this.#known.findLast((known) => known.index <= index) ?? (this.#known[0] as Configuration);
  }

  /** Starts over from a snapshot or an operator's recovery. */
  reset(base: Configuration): void {
    this.#known = [base];
  }
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}
