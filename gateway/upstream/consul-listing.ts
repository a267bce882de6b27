/** Lists the configured agents of a Consul cluster, which has no pool endpoint. */

import { inParallel } from '../../shared/async/in-parallel.ts';
import { type Clock, until } from '../../shared/env.ts';
import { backendWithoutPool } from '../../shared/model/api/support.ts';
import { type HeaderList, jsonOf, type UpstreamResponse } from '../http/message.ts';
import { commonHeadersOf, fieldOf, type Get, POOL_PATH, type PoolListing } from './pool-listing.ts';
import { UpstreamError } from './transport.ts';

export interface ConsulListerOptions {
  readonly seeds: readonly string[];
  /** The most requests to have open at once. */
  readonly width: number;
  /** False where a request may not wait for another request's work (Workers). */
  readonly isLongRunning: boolean;
  readonly clock: Clock;
  readonly product?: { wasSilent(url: string): boolean };
}

/** From `/v1/agent/self`, which needs `agent:read`. It outlasts the agent, so that errors can name it. */
interface Identity {
  readonly name: string;
  readonly role: 'server' | 'client';
  readonly address: string;
  /** A server's Raft address. */
  readonly raftAddress: string;
  /** The agents in its gossip pool that have not left. */
  readonly members: number;
  readonly deniesUnknownAddresses: boolean;
}

interface Report {
  readonly url: string;
  readonly identity: Identity | undefined;
  readonly isAlive: boolean;
  /** The leader's Raft address; '' without a leader, and undefined if the agent could not tell. */
  readonly leader: string | undefined;
  readonly commonHeaders: HeaderList | undefined;
  readonly atMs: number;
}

/** A listing then uses a silent agent's previous report. Shorter than the poller's delay before it asks another agent. */
const PATIENCE_MS = 200;
/** Delay before checking whether a silent agent is only waiting for the servers. */
const PING_AFTER_MS = 400;
/** On Workers a late response may be lost with its request, so an agent that is down is awaited this often. */
const RECHECK_MS = 10_000;
const NO_RESPONSE = { identity: undefined, isAlive: false, leader: undefined, commonHeaders: undefined };

/** One frozen agent must delay neither the requests that wait for a listing nor the detection of a new leader. */
export function createConsulLister({ seeds, width, isLongRunning, clock, product }: ConsulListerOptions) {
  const reports = new Map<string, Report>();
  const pending = new Map<string, Promise<void>>();

  const update = (url: string, get: Get): Promise<void> => {
    const run = async () => {
      const report = await askAgent(url, get, clock);
      reports.set(url, { ...report, identity: report.identity ?? reports.get(url)?.identity });
    };
    if (!isLongRunning) return run();
    const running = pending.get(url) ?? run().finally(() => pending.delete(url));
    pending.set(url, running);
    return running;
  };
  const mayLag = (url: string): boolean => {
    const last = reports.get(url);
    if (last === undefined) return false;
    return isLongRunning || (!last.isAlive && clock.monotonicMs() - last.atMs < RECHECK_MS);
  };

  return async (get: Get): Promise<PoolListing> => {
    const awaited = new Set(seeds.filter((url) => !mayLag(url)));
    const isAnyAwaited = (): boolean => {
      // The choice between Consul and Proconsul has already given these their time.
      for (const url of awaited) {
        if (reports.has(url) || !product?.wasSilent(url)) continue;
        reports.set(url, { ...NO_RESPONSE, url, atMs: clock.monotonicMs() });
        awaited.delete(url);
      }
      return awaited.size > 0;
    };
    // Each agent takes two requests.
    const round = inParallel(seeds, Math.ceil(width / 2), async (url) => {
      await update(url, get);
      awaited.delete(url);
    });
    while (!(await endsWithin(round, PATIENCE_MS, clock)) && isAnyAwaited());
    return listingOf(seeds.flatMap((url) => reports.get(url) ?? []));
  };
}

async function askAgent(url: string, get: Get, clock: Clock): Promise<Report> {
  let isAlive = false;
  const ask = async (target: string): Promise<UpstreamResponse | undefined> => {
    try {
      const response = await get(url, target);
      // Higher codes come from a proxy or tunnel that cannot reach the agent.
      isAlive ||= response.status < 502;
      return response;
    } catch (error) {
      if (!(error instanceof UpstreamError)) throw error;
      return undefined;
    }
  };
  const both = Promise.all([ask('/v1/agent/self'), ask('/v1/status/leader')]);
  // A client agent may forward both to a frozen server, while it still serves its own services and checks.
  if (!(await endsWithin(both, PING_AFTER_MS, clock)) && !isAlive) await ask(POOL_PATH);
  const [self, status] = await both;
  const leader = status?.status === 200 ? jsonOf(status) : undefined;
  return {
    url,
    identity: self?.status === 200 ? identityOf(jsonOf(self)) : undefined,
    isAlive,
    leader: typeof leader === 'string' ? leader : undefined,
    commonHeaders: isAlive ? status && commonHeadersOf(status) : undefined,
    atMs: clock.monotonicMs(),
  };
}

function identityOf(self: unknown): Identity | undefined {
  const at = (...path: string[]) => path.reduce(fieldOf, self);
  const name = at('Config', 'NodeName');
  if (typeof name !== 'string') return undefined;
  const address = String(at('Member', 'Addr') ?? '');
  const port = at('Member', 'Tags', 'port');
  return {
    name,
    role: at('Config', 'Server') === true ? 'server' : 'client',
    address,
    raftAddress: port === undefined ? '' : `${address.includes(':') ? `[${address}]` : address}:${port}`,
    // Unlike `/v1/agent/members`, these counts are not filtered by ACLs.
    members: Number(at('Stats', 'serf_lan', 'members')) - Number(at('Stats', 'serf_lan', 'left')) || 0,
    deniesUnknownAddresses: deniesUnknownAddresses(self),
  };
}

/**
 * Before 1.18, Consul answers SERVFAIL, on which a client asks its next name server. Recursors may know the address, and
 * Consul Enterprise searches every namespace.
 */
function deniesUnknownAddresses(self: unknown): boolean {
  const at = (...path: string[]) => path.reduce(fieldOf, self);
  const version = String(at('Config', 'Version'));
  const [major = 0, minor = 0] = version.split('.').map(Number);
  const isEnterprise = `${version}+${at('DebugConfig', 'VersionMetadata')}`.includes('+ent');
  const recursors = at('DebugConfig', 'DNSRecursors');
  return (major > 1 || minor >= 18) && !isEnterprise && Array.isArray(recursors) && recursors.length === 0;
}

function listingOf(reports: readonly Report[]): PoolListing {
  const hasLeader = reports.some(({ leader }) => leader);
  // A frozen leader's last report is the oldest.
  const leading = reports.toSorted((a, b) => b.atMs - a.atMs).find(claimsLeadership);
  const identities = reports.flatMap(({ identity }) => identity ?? []);
  const isDenying = identities.length > 0 && identities.every((each) => each.deniesUnknownAddresses);
  return {
    agents: reports.map(({ identity, isAlive, leader, url }) => ({
      name: identity?.name ?? '',
      role: identity?.role ?? 'server',
      address: identity?.address ?? '',
      url,
      isAlive,
      isLeader: url === leading?.url,
      isCutOff: hasLeader && isAlive && identity?.role === 'client' && !leader,
    })),
    hasLeader,
    isPlain: true,
    source: 'configured-agents',
    backend: backendWithoutPool(reports.find(({ leader }) => leader !== undefined)?.leader),
    members: Math.max(0, ...reports.map(({ identity, isAlive }) => (isAlive && identity?.members) || 0)),
    ...(isDenying && { deniesUnknownAddresses: true }),
    commonHeaders: reports.find(({ commonHeaders }) => commonHeaders)?.commonHeaders,
  };
}

/** Without its Raft address, servers on one host are indistinguishable, but any of them forwards to the leader. */
function claimsLeadership({ identity, leader, url }: Report): boolean {
  if (!leader || identity?.role === 'client') return false;
  return identity?.raftAddress
    ? leader === identity.raftAddress
    : leader.replace(/:\d+$/, '') === new URL(url).hostname;
}

/** @throws the error of `work`, if it fails in time */
function endsWithin(work: Promise<unknown>, limitMs: number, clock: Clock): Promise<boolean> {
  const ended = work.then(() => true);
  const waited = until(clock, limitMs, (wake) => {
    ended.then(wake, wake);
    return () => undefined;
  });
  return Promise.race([ended, waited.then(() => false)]);
}
