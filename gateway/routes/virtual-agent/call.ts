/** A request to the virtual agent, and the services that handle it. */

import { ASSIGNED_NODE_HEADER } from '../../../shared/http/placement-headers.ts';
import type { Logger } from '../../../shared/log.ts';
import type { TokenValidator } from '../../cache/token-validator.ts';
import { headerOf } from '../../http/message.ts';
import type { Scope } from '../../http/scope.ts';
import type { Upstream } from '../../upstream/attempt.ts';
import type { Dispatch, Layer, PoolRequest } from '../../upstream/request.ts';
import type { OwnedKind, SendToAgent } from './agents.ts';
import type { OwnerCache } from './owner-cache.ts';
import type { SilenceDetector } from './silent-agents.ts';

export interface Call {
  readonly request: PoolRequest;
  /** IDs are unique only within it. Agents ignore `dc` and `peer` on these endpoints. */
  readonly scope: Scope;
  /** Adds a warning header to the response. */
  readonly warn: (text: string) => void;
}

/**
 * - `heartbeat` includes rechecks. These are frequent, and can reach a floating service's agent through the leader.
 * - `change` is any other write that only the ID's agent can make: maintenance, or adding a check to a service.
 */
export type Action = 'register' | 'patch' | 'remove' | 'heartbeat' | 'change' | 'read';

/** A request about one service or check. */
export interface IdCall extends Call {
  readonly action: Action;
  readonly kind: OwnedKind;
  readonly id: string;
  /** The monotonic time at which its handling began. */
  readonly startMs?: number;
  /** The parsed body of a service's registration. */
  readonly body?: unknown;
  /** The parsed body of a check that is added to the service. */
  readonly addedCheck?: unknown;
  /** It may be sent again without an idempotency key, after an attempt whose outcome is unknown. */
  readonly isRepeatable?: boolean;
}

export interface Context extends Upstream {
  readonly live: Dispatch;
  /** Sends to any agent, and may fall back to a stored response. */
  readonly dispatch: Dispatch;
  readonly sendTo: SendToAgent;
  /** Adds an idempotency key, with which the agent retries its own write to the servers across an election. */
  readonly sendKeyed: SendToAgent;
  /** Gives a write an idempotency key, if it has none and all agents honour them for registrations. */
  readonly withKey: Layer;
  readonly owners: OwnerCache;
  readonly silence: SilenceDetector;
  readonly tokens: Pick<TokenValidator, 'aclsEnabled' | 'has'>;
  readonly logger: Logger;
  /** The maximum number of concurrent requests per call. */
  readonly width: number;
}

/** The agent by which the caller selects one instance among those that share an ID. Percent-encoded, in lower case. */
export function assignedNodeOf({ headers }: PoolRequest): string | undefined {
  return headerOf(headers, ASSIGNED_NODE_HEADER)?.toLowerCase();
}

/** The ID that decides the agent. A check named `service:<service ID>[:<n>]` was registered with that service. */
export function placedIdOf({ kind, id }: IdCall): string {
  return (kind === 'check' && /^service:(.*?)(?::\d+)?$/s.exec(id)?.[1]) || id;
}

/** Whether it changes an existing instance for good. A registration says which instance it means, and a heartbeat is soon repeated. */
export function changesInstance({ action }: IdCall): boolean {
  return action === 'remove' || action === 'change' || action === 'patch';
}
