/** What a gateway and the agents tell each other about a request to the virtual agent. */

import { sha256 } from '@noble/hashes/sha2.js';
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js';
import { LruCache } from '../collections/lru-cache.ts';
import { bool, int, listOf, optional, type Static, struct, text } from '../model/schema.ts';
import { NOTHING_CHANGED } from './write-outcome.ts';

/** An agent below it would take a request to the virtual agent for one to itself. */
export const VIRTUAL_AGENT_LEVEL = 11;

export const UPGRADE_SERVERS =
  'This gateway needs Proconsul 0.12.0 or later on every server, and on an agent that it may use. Upgrade gateways last.';

/** Marks a request as one to the virtual agent. Its value is a `GatewayView` in JSON. */
export const VIRTUAL_HEADER = 'x-proconsul-virtual';

/** Agents are given by their `agentKey`. */
export const GatewayView = struct('What only the gateway knows.', {
  pool: optional(listOf(text(), 'The agents that it uses. Absent if it uses all.')),
  unreachable: optional(listOf(text(), 'Those that were named for this request, and did not respond.')),
  named: optional(text('The absent agent that the caller has named.')),
  isLeaderless: optional(bool('It knows of no leader, so that any server should respond to a read.')),
});
export type GatewayView = Static<typeof GatewayView>;

export const NamedAgent = struct('An agent that has the instance.', {
  Name: text(),
  Generation: optional(int('That of its placement, if the instance floats.')),
});
export type NamedAgent = Static<typeof NamedAgent>;

/** The status of a response whose body is a `Direction`. It never reaches the gateway's caller. */
export const DIRECTION_STATUS = 300;

export const Direction = struct('Where the gateway is to send the request.', {
  Agents: listOf(
    NamedAgent,
    'Several only if each has a copy of the same instance. None for a check of a node.',
  ),
  Subject: text('What the request is about, for an error message.'),
  ID: optional(text('The stored ID, if it is not the requested one.')),
});
export type Direction = Static<typeof Direction>;

/** In the response to a write that has changed a floating service. Its value is a `Placed` in percent-encoded JSON. */
export const PLACED_HEADER = 'x-proconsul-placed';

export const Placed = struct('Where heartbeats go from now on.', {
  ...NamedAgent.fields,
  Checks: listOf(text(), 'The TTL checks that the service has, or had.'),
  Shared: optional(
    listOf(text(), 'The check IDs that other instances have too, so that only the leader can route them.'),
  ),
});
export type Placed = Static<typeof Placed>;

/** In a heartbeat: the generation of the placement that the agent should apply first, or 0. */
export const GENERATION_HEADER = 'x-proconsul-generation';

/** Marks a request that no server has directed to this agent, so that the ID may be another host's here. */
export const SEARCH_HEADER = 'x-proconsul-search';
/** Its value if the gateway has derived the ID from the caller's address, which the instance may have left. */
export const GUESSED_ID = 'guess';

/** In the response to a heartbeat: the gateway should pass it to the leader too. */
export const ISOLATED_HEADER = 'x-proconsul-isolated';
export const NEW_OUTPUT_HEADER = 'x-proconsul-new-output';

/**
 * In the leader's pool listing, the index at which it last saw a TTL check take an ID that another node has, or an agent lose
 * a check that it may still run. When it changes, a gateway asks again where heartbeats go.
 */
export const SHARED_CHECK_HEADER = 'x-proconsul-shared-check-index';

/** In the response to a gateway's poll: the sender's `agentKey`, a space, and the cluster's protocol level. */
export const AGENT_HEADER = 'x-proconsul-agent';

/**
 * Limits a client's request to the floating service that it saw on this node, whose name is percent-encoded. Unlike
 * `X-Proconsul-Node`, it follows a move and never makes the service agent-local.
 */
export const ASSIGNED_NODE_HEADER = 'x-proconsul-assigned-node';

const keys = new LruCache<string, string>(16_384);

/** Identifies an agent to a gateway whose token may not read its name. */
export function agentKey(name: string): string {
  return keys.get(name) ?? keys.put(name, bytesToHex(sha256(utf8ToBytes(name.toLowerCase()))).slice(0, 16));
}

/** Short, because shutdown hooks may honour it. */
export const RETRY_AFTER = ['Retry-After', '2'];

export function subjectOf({ id, kind }: { readonly kind: string; readonly id: string }): string {
  return `${kind} ${JSON.stringify(id)}`;
}

export function unreachableText(subject: string, names: string, isInDoubt = false): string {
  const state = isInDoubt ? 'The change may or may not have been made.' : NOTHING_CHANGED;
  const remedy = 'Retry later. If this persists, call that agent directly, and run "proconsul doctor".';
  return `The agent of ${subject} is unreachable: ${names}. ${state} ${remedy}`;
}

export function unavailableText(subject: string): string {
  return `The agent of ${subject} is unavailable. ${NOTHING_CHANGED}`;
}

export function undeterminedText(subject: string): string {
  return `Could not determine the agent of ${subject}, because servers or agents are unavailable. ${NOTHING_CHANGED}`;
}

/** They have to fit into a warning header. */
export const MAX_NAMED = 5;

export function namesText(names: readonly string[], total = names.length): string {
  return names.slice(0, MAX_NAMED).join(', ') + (total > MAX_NAMED ? ` and ${total - MAX_NAMED} more` : '');
}
