/** What both backends of the virtual agent work with: the individual agents, and the ways to call them. */

import type { Logger } from '../../../shared/log.ts';
import type { Routing } from '../../../shared/model/api/operation.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import { textResponse, type UpstreamResponse } from '../../http/message.ts';
import type { RequestKind } from '../../http/request-kind.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import { fanOutWidth } from '../../upstream/connection-limits.ts';
import type { NodePool, PoolNode } from '../../upstream/node-pool.ts';
import type { Dispatch, PoolRequest } from '../../upstream/request.ts';
import { recorded } from './outcome.ts';
import { detectSilentAgents, type SilenceDetector } from './silent-agents.ts';

/** How a kind of cluster is made to act as one agent. */
export interface AgentBackend {
  /** @param id the path's parameter */
  call(
    request: PoolRequest,
    routing: Exclude<Routing, 'any-agent' | 'named-agent'>,
    id: string,
  ): Promise<UpstreamResponse>;
  /** For a request that names its agent. */
  callNamed(request: PoolRequest, routing: Routing, name: string): Promise<UpstreamResponse>;
}

export interface VirtualAgentOptions extends Upstream {
  readonly live: Dispatch;
  /** Sends to any agent, and may fall back to a stored response. */
  readonly dispatch: Dispatch;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'has'>;
  readonly logger: Logger;
}

export interface Context extends VirtualAgentOptions {
  /** Adds to the request's `effects`. */
  readonly sendTo: SendToAgent;
  readonly silence: SilenceDetector;
  /** The maximum number of concurrent requests per call. */
  readonly width: number;
}

/**
 * Sends a request to one specific agent.
 *
 * @param limitMs first-byte timeout; defaults to the configured one
 * @throws ConsulError; `applied` is 'no' if the request definitely did not reach the agent
 */
export type SendToAgent = (
  node: PoolNode,
  request: PoolRequest,
  limitMs?: number,
) => Promise<UpstreamResponse>;

/** Agent-local reads come from memory, so a slower agent is unhealthy. */
export const LOCAL_TIMEOUT_MS = 2000;

export function contextOf(options: VirtualAgentOptions): Context {
  const send = sendingTo(options.live);
  return {
    ...options,
    sendTo: (node, request, limitMs) => recorded(request, send(node, request, limitMs)),
    silence: detectSilentAgents(options),
    width: fanOutWidth(options.transport),
  };
}

function sendingTo(dispatch: Dispatch): SendToAgent {
  // Most requests of one operation share their kind.
  const latest = new WeakMap<PoolNode, { readonly given: RequestKind; readonly own: RequestKind }>();
  return (node, request, limitMs) => {
    const { kind: given } = request;
    let kinds = latest.get(node);
    if (kinds?.given !== given) {
      const prefer = { kind: 'only', url: node.url } as const;
      kinds = { given, own: { ...given, prefer, isShareable: false, maxStaleMs: undefined } };
      latest.set(node, kinds);
    }
    return dispatch({ ...request, kind: kinds.own, retryForMs: 0, limitMs });
  };
}

/** Sorted, so that merges are deterministic. */
export function byName(nodes: readonly PoolNode[]): readonly PoolNode[] {
  return nodes.toSorted((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
}

export function nameOf(node: Pick<PoolNode, 'name' | 'url'>): string {
  return node.name === '' ? node.url : node.name;
}

export function unknownAgent({ excluded }: NodePool, name: string): UpstreamResponse {
  const text = excluded?.has(name.toLowerCase())
    ? `Agent ${JSON.stringify(name)} is outside this gateway's pool (GATEWAY_NODES). Send the request to that agent.`
    : `No agent named ${JSON.stringify(name)} is in the pool.`;
  return textResponse(404, text);
}

/** The ID that decides the agent. A check named `service:<service ID>[:<n>]` was registered with that service. */
export function placedIdOf({ kind, id }: { readonly kind: string; readonly id: string }): string {
  return (kind === 'check' && /^service:(.*?)(?::\d+)?$/s.exec(id)?.[1]) || id;
}
