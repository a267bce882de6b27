/** Recognizes that an agent has refused a connection at its per-address limit. */

import {
  CONNECTION_LIMIT_HEADER,
  CONNECTION_LIMIT_SETTING,
  TOO_MANY_CONNECTIONS,
} from '../../shared/http/connection-limit.ts';
import { headerOf, textOf, type UpstreamResponse } from '../http/message.ts';
import type { NodePool } from './node-pool.ts';

const RECENT_MS = 2000;

/** An agent sends this response without reading the request. Its other 429 responses have other texts. */
export function isRefusedConnection(response: UpstreamResponse): boolean {
  if (response.status !== 429) return false;
  const isMarked = headerOf(response.headers, CONNECTION_LIMIT_HEADER) !== undefined;
  return isMarked || textOf(response).startsWith(TOO_MANY_CONNECTIONS);
}

/** Explains the failure of an operation that has asked several agents, if one has just refused a connection. */
export function recentRefusal(pool: NodePool, nowMs: number): string | undefined {
  const node = pool.nodes().find(({ refusedAtMs }) => nowMs - refusedAtMs < RECENT_MS);
  return node && connectionLimitText(node.url);
}

/** Replaces the agent's text, which Consul sends without the setting, and which would blame the client's address. */
export function connectionLimitText(url: string): string {
  return `The agent at ${url} refuses more connections from this gateway's address. Raise ${CONNECTION_LIMIT_SETTING} on the agents.`;
}
