/** Tells from an error response whether a write may have been applied. See `docs/gateway/routing.md`. */

/** A gateway's guarantee. */
export const NOTHING_CHANGED = 'Nothing was changed.';

/** The leader's refusal of a registration, which usually ends within seconds. */
export const NO_HOST = `No live agent can take the service. ${NOTHING_CHANGED}`;

/**
 * Errors, without prefixes, that agents return before applying anything. Consul returns the third when gossip
 * has removed a server that Raft still considers the leader.
 */
const NOT_APPLIED: ReadonlySet<string> = new Set([
  'No cluster leader',
  'No known Consul servers',
  'Raft leader not found in server lookup mapping',
  'node is not the leader',
  'leadership transfer in progress',
  NO_HOST,
]);

/** The error prefix used when an agent cannot connect to the server that it forwards to. */
const UNREACHED = /^rpc error getting client: failed to (?:get conn|start stream): /;

/** Transient errors during a leader change. A write that gets one may have been applied. */
const LEADER_CHANGES: ReadonlySet<string> = new Set([
  'Not ready to serve consistent reads',
  'leadership lost while committing log',
  'agent is shutting down',
  'Agent is shutting down',
  'raft is already shutdown',
  'server is not running',
]);

/** The connection to the server that a request was forwarded to broke. Consul reports each layer's own error. */
const BROKEN_FORWARDING =
  /^(?:(?:unexpected )?EOF|stream closed|session shutdown|connection reset|i\/o timeout|(?:(?:read|write) tcp \S+ (?:read: |write: )?)?(?:connection reset by peer|broken pipe|use of closed network connection))$/;

/** Prefixes added by RPC forwarding and, since Consul 1.11, by a failed Raft apply. */
const PREFIXES = /^(?:(?:rpc error making call|raft apply failed|apply failed): )+/;

/**
 * Whether a failed write was cut short, as opposed to refused.
 *
 * @param status 0 if there was no response
 */
export function isOutcomeUnknown(status: number, body: string): boolean {
  return status === 0 || status === 502 || status === 504 || isInterrupted(unwrapped(body));
}

/** @param text without prefixes */
export function isInterrupted(text: string): boolean {
  return LEADER_CHANGES.has(text) || BROKEN_FORWARDING.test(text);
}

/** @param text without prefixes */
export function isNotApplied(text: string): boolean {
  return NOT_APPLIED.has(text) || UNREACHED.test(text);
}

/** Removes the prefixes that forwarding adds to an error message. */
export function unwrapped(body: string): string {
  return body.trim().replace(PREFIXES, '');
}
