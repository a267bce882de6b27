/** Identifies servers and their RPC addresses from gossip member tags. */

import { joinHostPort } from '../../shared/formats/go-errors.ts';
import { BASE_LEVEL, MIN_PEER_LEVEL } from '../../shared/wire/protocol-level.ts';

/**
 * The `ip:port` of the agent's HTTP API, by which gateways discover agents. Consul has no such tag, so member
 * lists omit it.
 */
export const HTTP_ADDRESS_TAG = 'pc_http';
/** The `ip:port` of the agent's HTTPS API. */
export const HTTPS_ADDRESS_TAG = 'pc_https';
/** The Proconsul version. The `build` tag holds the emulated Consul version. */
export const VERSION_TAG = 'pc_version';
/** The highest protocol level that the agent supports. */
export const LEVEL_TAG = 'pc_level';
/** The agent's `ClusterIdentity`, once it has one. */
export const CLUSTER_TAG = 'pc_cluster';
/** A filter of the names of the floating services that the agent keeps from a lost cluster. */
export const ORPHANS_TAG = 'pc_orphans';
/** Present while the servers refuse the agent's catalog updates. Gossip needs no token, so it can still report this. */
export const SYNC_REFUSED_TAG = 'pc_refused';
/** Present while the agent has a catalog update that reaches no server. */
export const SYNC_STALLED_TAG = 'pc_stalled';
/** `agent`, `default` or `dns`, while that token of the agent does not work. */
export const REJECTED_TOKEN_TAG = 'pc_token';
/** Present while the agent has recently lost log lines. */
export const LOST_LINES_TAG = 'pc_log';
/** Present while the agent takes no floating services. */
export const DRAIN_TAG = 'pc_drain';
/** Present while the agent has no contact with a leader. */
export const ISOLATED_TAG = 'pc_isolated';
/** Present if the agent runs script checks that were registered through the API. */
export const SCRIPTS_TAG = 'pc_scripts';
/** Present if the agent has `extended_meta_keys`. */
export const META_KEYS_TAG = 'pc_meta';

/** The protocol level of any member, server or client. */
export function memberLevel({ tags }: Pick<PoolMember, 'tags'>): number {
  return isInteger(tags[LEVEL_TAG]) ? Number(tags[LEVEL_TAG]) : BASE_LEVEL;
}

/** An agent below `MIN_PEER_LEVEL` is still a member, but the servers refuse it. */
export function takesNoFloating(member: Pick<PoolMember, 'tags'>): boolean {
  return DRAIN_TAG in member.tags || memberLevel(member) < MIN_PEER_LEVEL;
}

export function isServerMember({ tags }: Pick<PoolMember, 'tags'>): boolean {
  return tags.role === 'consul';
}

/** Whether gateways can reach the member's API. */
export function hasHttpApi({ tags }: Pick<PoolMember, 'tags'>): boolean {
  return tags[HTTP_ADDRESS_TAG] !== undefined || tags[HTTPS_ADDRESS_TAG] !== undefined;
}

/** The part of a gossip member that says whether it is a server. */
export interface PoolMember {
  readonly name: string;
  /** An IP address. */
  readonly address: string;
  readonly tags: Readonly<Record<string, string>>;
  readonly status: string;
}

/** The part of a gossip pool that routing needs. */
export interface MemberView {
  members(): readonly PoolMember[];
  /** Subscribes to pool events and returns a function that unsubscribes. */
  subscribe(listener: (event: { readonly kind: string }) => void): () => void;
}

export interface ServerMember {
  /** Node name without the datacenter that WAN names carry. */
  readonly name: string;
  /** Node UUID. */
  readonly id: string;
  readonly datacenter: string;
  /** `ip:port` of the RPC listener. */
  readonly address: string;
  readonly status: string;
  readonly bootstrap: boolean;
  /** 0 when not configured. */
  readonly expect: number;
  readonly raftVersion: string;
  /** The Consul version, such as `1.16.4`. */
  readonly build: string;
  /** The Proconsul version, such as `0.1.0`, or '' for other software. */
  readonly version: string;
  readonly protocolLevel: number;
  readonly isNonVoter: boolean;
  /** Present once it belongs to a cluster. */
  readonly hasIdentity?: true;
}

/** Returns undefined if the member is not a server or has invalid tags. */
export function serverMember(member: PoolMember): ServerMember | undefined {
  const { tags } = member;
  if (tags.role !== 'consul') return undefined;
  const port = parsePort(tags.port);
  const build = /\d+\.\d+\.\d+/.exec(tags.build ?? '')?.[0];
  if (port === undefined || build === undefined || !isInteger(tags.vsn)) return undefined;
  if (!isInteger(tags.expect ?? '0') || !isInteger(tags.raft_vsn ?? '0')) return undefined;
  if (tags.wan_join_port !== undefined && parsePort(tags.wan_join_port) === undefined) return undefined;
  const datacenter = tags.dc ?? '';
  return {
    name: shortName(member.name, datacenter),
    id: tags.id ?? '',
    datacenter,
    address: joinHostPort(member.address, port),
    status: member.status,
    bootstrap: tags.bootstrap === '1',
    expect: Number(tags.expect ?? '0'),
    raftVersion: tags.raft_vsn ?? '',
    build,
    version: tags[VERSION_TAG] ?? '',
    protocolLevel: memberLevel(member),
    isNonVoter: tags.nonvoter === '1' || tags.read_replica === '1',
    ...(CLUSTER_TAG in tags && { hasIdentity: true }),
  };
}

/** The member behind a Raft peer. A renamed or cloned server is listed more than once. */
export function memberOfPeer(
  servers: readonly ServerMember[],
  peer: Pick<ServerMember, 'address' | 'id'>,
): ServerMember | undefined {
  const rank = ({ address, status }: ServerMember): number =>
    2 * Number(status === 'alive') + Number(address === peer.address);
  return servers.filter(({ id }) => id === peer.id).sort((a, b) => rank(b) - rank(a))[0];
}

/** Formats a server for logs: `n1 (Addr: tcp/10.0.0.1:8300) (DC: dc1)`. */
export function describeServer(server: ServerMember): string {
  return `${server.name} (Addr: tcp/${server.address}) (DC: ${server.datacenter})`;
}

function shortName(name: string, datacenter: string): string {
  const suffix = `.${datacenter}`;
  return name.endsWith(suffix) ? name.slice(0, -suffix.length) : name;
}

function isInteger(text: string | undefined): boolean {
  return text !== undefined && /^[+-]?\d+$/.test(text);
}

function parsePort(text: string | undefined): number | undefined {
  if (text === undefined || !/^\d{1,5}$/.test(text)) return undefined;
  const port = Number(text);
  return port <= 65_535 ? port : undefined;
}
