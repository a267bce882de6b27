/** Requests the pool's listing from agents, and records in the pool whether they responded. */

import { resultWithin } from '../../shared/async/result-within.ts';
import type { Clock } from '../../shared/env.ts';
import { messageOf } from '../../shared/errors.ts';
import type { Logger } from '../../shared/log.ts';
import { credentials, type HeaderList, isUnknownToken, NO_BODY } from '../http/message.ts';
import { admits } from './circuit-breaker.ts';
import type { ClusterChoice } from './cluster-choice.ts';
import type { ClusterSurvey } from './cluster-survey.ts';
import type { RestrictListing } from './configured-agents.ts';
import { fanOutWidth } from './connection-limits.ts';
import { abandonRequests, markDead, type NodePool, type PoolNode } from './node-pool.ts';
import { awaitsServers, type OutageDetector } from './outage.ts';
import { type Get, listPool, type PoolListing } from './pool-listing.ts';
import type { Presence } from './presence.ts';
import { isRefusedConnection } from './refused-connection.ts';
import type { RoundTrips } from './round-trips.ts';
import { isOverLimit, type Transport, UpstreamError } from './transport.ts';

export interface PollOptions {
  readonly pool: NodePool;
  readonly transport: Transport;
  readonly seeds: readonly string[];
  /** False restricts the pool to the seeds. Default: true. */
  readonly discovery?: boolean;
  /** Without it, a listing of any cluster is used. */
  readonly cluster?: ClusterChoice;
  /** The gateway's own token; '' for none. */
  readonly token: string;
  /** Undefined on Workers, which do not poll in the background. */
  readonly presence?: Presence | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** In-flight polls, at most one per agent. */
export type PendingPolls = Map<PoolNode, Promise<PoolListing | undefined>>;

export interface Polling extends PollOptions {
  readonly restrict: RestrictListing;
  readonly listConsul: (get: Get) => Promise<PoolListing>;
  readonly isStopped: () => boolean;
  readonly onTokenRejected: () => void;
  readonly onRefused: (url: string) => void;
  readonly outage: OutageDetector;
  readonly roundTrips: RoundTrips;
  readonly survey: ClusterSurvey | undefined;
}

const POLL_TIMEOUT_MS = 2000;
/** Delay before also polling another agent, on a local network. Not used on Workers. */
const HEDGE_AFTER_MS = 400;
/** Client agents ask a server for the leader, so more of them would not find one either. */
const MAX_POLLED_CLIENTS = 3;
/** OpenSSL's texts for the TLS alerts by which a peer refuses a certificate (RFC 8446, section 6.2). */
const CERTIFICATE_ALERT = /alert (?:(?:bad|unsupported) certificate|certificate \w+|unknown ca)/;

/**
 * Polls the leader, then the other agents, until a listing shows a leader. A partitioned agent sees none and
 * must not override the majority's view. Slow agents are awaited only if no other agent responds.
 *
 * @param open the polls that outlast a call. Without it, as on Workers, each agent is awaited in turn.
 * @returns the first listing with a leader, otherwise the first listing, if any
 */
export async function pollAgents(options: Polling, open?: PendingPolls): Promise<PoolListing | undefined> {
  const { pool, clock } = options;
  let fallback: PoolListing | undefined;
  const tried = new Set<PoolNode>();
  let clients = 0;
  for (;;) {
    const node = pool.pick({ kind: 'leader' }, tried, clock.monotonicMs(), Number.POSITIVE_INFINITY);
    if (node === undefined) break;
    tried.add(node);
    if (open?.has(node)) continue;
    const listing = await (open ? pollBriefly(node, options, open) : pollAgent(node, options));
    if (listing?.hasLeader) return listing;
    options.outage.suspect();
    if (listing !== undefined && (fallback?.isHidden ?? true)) fallback = listing;
    if (listing !== undefined && node.role === 'client' && ++clients >= MAX_POLLED_CLIENTS) break;
  }
  for (const polled of open && fallback === undefined ? [...open.values()] : []) {
    const listing = await polled;
    if (listing?.hasLeader) return listing;
    fallback ??= listing;
  }
  return fallback;
}

/** @returns undefined if the agent is slow for its distance. Its poll stays open. */
export function pollBriefly(
  node: PoolNode,
  options: Polling,
  open: PendingPolls,
): Promise<PoolListing | undefined> {
  const limitMs = HEDGE_AFTER_MS + options.roundTrips.allowanceMs(node);
  const polled = pollAgent(node, options).finally(() => open.delete(node));
  open.set(node, polled);
  return resultWithin(options.clock, polled, limitMs, undefined);
}

async function pollAgent(node: PoolNode, options: Polling): Promise<PoolListing | undefined> {
  const { pool, seeds, clock, cluster, logger } = options;
  const startMs = clock.monotonicMs();
  if (admits(node.circuit, startMs) === 'trial') pool.note(node, 'trial', startMs);
  try {
    const send = options.roundTrips.timing(node, getter(options, options.presence?.report(startMs)), 'poll');
    const get: Get = async (url, target) => {
      const response = await send(url, target);
      if (options.token !== '' && isUnknownToken(response)) options.onTokenRejected();
      if (isRefusedConnection(response)) options.onRefused(url);
      return response;
    };
    const listing = await listPool(node.url, seeds, get, fanOutWidth(options.transport), options.listConsul);
    pool.note(node, 'answered', clock.monotonicMs());
    node.pollError = '';
    if (typeof listing?.cluster === 'object' && cluster?.known === undefined)
      await options.survey?.chooseFirst(node.url, listing);
    if (listing !== undefined && cluster?.accepts(node.url, listing) === false) {
      // A client agent may only be ahead of or behind this gateway in following a successor.
      if (node.role === 'server') markDead(node);
      return undefined;
    }
    if (listing === undefined || listing.isPlain) return listing;
    const agents = listing.agents.map((agent) =>
      agent.url !== '' && options.transport.canReach?.(agent.url) === false ? { ...agent, url: '' } : agent,
    );
    // Behind a TLS tunnel, agents that serve plain HTTP advertise no usable address.
    const isDiscoverable = options.discovery !== false && agents.some(({ url }) => url !== '');
    return isDiscoverable ? { ...listing, agents } : await options.restrict(listing, node.url);
  } catch (error) {
    if (!(error instanceof UpstreamError)) throw error;
    if (options.isStopped() || awaitsServers(node, error, options.outage)) return undefined;
    node.pollError = error.message;
    if (error.kind === 'connection-limit') return undefined;
    const wasHealthy = node.circuit.state === 'closed';
    pool.note(node, 'broken', clock.monotonicMs());
    node.isLeader = false;
    // If only this gateway's link has failed, no election will move these requests, but another agent can forward them.
    if (pool.usable(clock.monotonicMs()).length > 0) abandonRequests(node, 'missed poll');
    // Log only the first failure.
    if (wasHealthy) logger.warn('agent is not responding', { url: node.url, error: error.message });
    return undefined;
  }
}

/** Sends the cheapest request available. Any response counts as success. */
export async function probe(node: PoolNode, options: PollOptions): Promise<void> {
  const { pool, clock } = options;
  pool.note(node, 'trial', clock.monotonicMs());
  try {
    await getter(options)(node.url, '/v1/status/leader');
    pool.note(node, 'answered', clock.monotonicMs());
  } catch (error) {
    if (!(error instanceof UpstreamError)) throw error;
    pool.note(node, 'broken', clock.monotonicMs());
  }
}

/** Logs the first refusal. */
function noteCertificateAlert(node: PoolNode | undefined, error: unknown, logger: Logger): void {
  if (node?.refusesCertificate !== false || !CERTIFICATE_ALERT.test(messageOf(error))) return;
  node.refusesCertificate = true;
  logger.error(
    "an agent refuses this gateway's client certificate, or requires one: set GATEWAY_NODES_CERT and GATEWAY_NODES_KEY (-nodes-cert, -nodes-key) to a certificate from the agents' CA",
    { node: node.name, url: node.url, error: CERTIFICATE_ALERT.exec(messageOf(error))?.[0] },
  );
}

/** Sends the gateway's own short requests. */
export function getter(
  {
    logger,
    pool,
    roundTrips,
    token,
    transport,
  }: Pick<PollOptions, 'token' | 'transport'> & Partial<Pick<Polling, 'logger' | 'pool' | 'roundTrips'>>,
  more: HeaderList = [],
): Get {
  const headers = [...credentials(token), ...more];
  return (url, target) =>
    transport
      .send(url, {
        method: 'GET',
        target,
        headers,
        body: NO_BODY,
        delivery: 'whole',
        isBlockingQuery: false,
        timeoutMs: POLL_TIMEOUT_MS + (roundTrips?.takeTimeoutAllowanceMs() ?? 0),
      })
      .then(
        (response) => {
          const node = pool?.byUrl(url);
          if (node !== undefined) node.refusesCertificate = false;
          return response;
        },
        (cause: unknown) => {
          if (logger !== undefined) noteCertificateAlert(pool?.byUrl(url), cause, logger);
          if (cause instanceof UpstreamError && cause.kind === 'timeout') roundTrips?.noteTimeout();
          // As an `UpstreamError`, it would count against the agent.
          throw isOverLimit(cause) ? new Error('the pool cannot be polled', { cause }) : cause;
        },
      );
}
