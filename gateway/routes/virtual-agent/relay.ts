/** Reaches a floating service through the leader when this gateway may not or cannot reach the assigned agent. */

import { until } from '../../../shared/env.ts';
import { ConsulError } from '../../../shared/errors.ts';
import { RELAY_TIMEOUT_MS } from '../../../shared/floating/floating-timing.ts';
import { ISOLATED_HEADER, NEW_OUTPUT_HEADER } from '../../../shared/http/virtual-agent.ts';
import { derivedHeaders } from '../../http/headers.ts';
import {
  errorText,
  type HeaderList,
  headerOf,
  type UpstreamResponse,
  withoutHeaders,
} from '../../http/message.ts';
import { canOwn, type PoolNode } from '../../upstream/node-pool.ts';
import type { PoolRequest } from '../../upstream/request.ts';
import type { Context } from './agents.ts';
import { isTrusted } from './to-leader.ts';

/** An agent waits up to 1 s for silent servers to revalidate a token. Waiting much longer would use up a short TTL. */
const DIRECT_TIMEOUT_MS = 1500;
/** The gateway may have lost more than one link, so it does not wait for one relay before it tries the next. */
const NEXT_RELAY_MS = 400;
const MAX_RELAYS = 3;
const RELAY_HEADER = 'X-Proconsul-Relay';

/** Names no agent, because no link is broken. */
const withPlannedRelay = derivedHeaders((headers) => [...headers, RELAY_HEADER, '-']);

/**
 * Sends a heartbeat or a recheck to a floating service's agent. Relays it if that agent may not see the token, does not respond, or
 * has lost contact with the leader, which may then have moved the check.
 *
 * @param headers those of the request to the agent itself
 * @returns undefined if it was not delivered
 */
export async function deliverFloating(
  context: Context,
  owner: PoolNode | undefined,
  request: PoolRequest,
  headers: HeaderList,
): Promise<UpstreamResponse | undefined> {
  const { clock, poller, sendTo } = context;
  const mayAsk = owner !== undefined && isTrusted(context, owner, request);
  const direct =
    mayAsk && canOwn(owner, clock.monotonicMs())
      ? await sendTo(owner, { ...request, headers }, DIRECT_TIMEOUT_MS).catch(undelivered)
      : undefined;
  const isInDoubt = direct === undefined || headerOf(direct.headers, ISOLATED_HEADER) !== undefined;
  // The leader shows a new output in its lists long before the agent syncs it.
  if (!isInDoubt && headerOf(direct.headers, NEW_OUTPUT_HEADER) === undefined) return direct;
  const marked =
    mayAsk && isInDoubt
      ? [...request.headers, RELAY_HEADER, encodeURIComponent(owner.name.toWellFormed() || '-')]
      : withPlannedRelay(request.headers);
  const relayed = poller.hasLeader()
    ? await relay(context, isInDoubt ? owner : undefined, { ...request, headers: marked })
    : undefined;
  if (direct === undefined || (isInDoubt && relayed !== undefined)) return relayed;
  return { ...direct, headers: withoutHeaders(direct.headers, new Set([NEW_OUTPUT_HEADER])) };
}

async function relay(
  context: Context,
  avoided: PoolNode | undefined,
  request: PoolRequest,
): Promise<UpstreamResponse | undefined> {
  const { clock, sendTo } = context;
  const { promise: delivered, resolve } = Promise.withResolvers<UpstreamResponse>();
  let isDelivered = false;
  const attempts: Promise<void>[] = [];
  for (const node of relaysFor(context, avoided, request)) {
    const attempt = sendTo(node, request, RELAY_TIMEOUT_MS)
      .catch(undelivered)
      .then(async (response) => {
        if (response === undefined) return;
        if (response.status >= 500 && !(await errorText(response)).includes('does not have associated TTL'))
          return;
        isDelivered = true;
        resolve(response);
      });
    attempts.push(attempt);
    await until(clock, NEXT_RELAY_MS, (happened) => {
      Promise.race([attempt, delivered]).then(happened, happened);
      return () => undefined;
    });
    if (isDelivered) return delivered;
  }
  return Promise.race([delivered, Promise.all(attempts).then(() => undefined)]);
}

/** The leader, then a client agent, whose link is the least likely to have failed together with the leader's. */
function* relaysFor(
  context: Context,
  avoided: PoolNode | undefined,
  request: PoolRequest,
): Generator<PoolNode> {
  const { clock, pool } = context;
  const nowMs = clock.monotonicMs();
  const isFit = ({ circuit }: PoolNode) => circuit.state === 'closed' && circuit.timeouts === 0;
  const leader = pool.leader(nowMs);
  const first = leader !== avoided && leader !== undefined && isFit(leader) ? leader : undefined;
  if (first !== undefined) yield first;
  const rank = (node: PoolNode) => (isFit(node) ? 0 : 2) + (node.isLeader ? 0 : 1);
  const ranked = pool
    .nodes()
    .filter(
      (node) =>
        node !== avoided && node !== first && canOwn(node, nowMs) && isTrusted(context, node, request),
    )
    .sort((a, b) => rank(a) - rank(b));
  const client = ranked.filter(({ role }) => role === 'client').slice(0, 1);
  const others = new Set([...(first ? [] : ranked.slice(0, 1)), ...client, ...ranked]);
  yield* others.values().take(first ? MAX_RELAYS - 1 : MAX_RELAYS);
}

function undelivered(error: unknown): undefined {
  if (!(error instanceof ConsulError)) throw error;
}
