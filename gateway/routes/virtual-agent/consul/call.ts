/** A request to Consul's agents, and the services that handle it. */

import { ASSIGNED_NODE_HEADER } from '../../../../shared/http/virtual-agent.ts';
import { headerOf } from '../../../http/message.ts';
import type { Scope } from '../../../http/scope.ts';
import type { PoolRequest } from '../../../upstream/request.ts';
import type { Context as SharedContext } from '../agents.ts';
import type { OwnedKind } from './agents.ts';
import type { OwnerCache } from './owner-cache.ts';

export interface Call {
  readonly request: PoolRequest;
  /** IDs are unique only within it. Agents ignore `dc` and `peer` on these endpoints. */
  readonly scope: Scope;
  /** Adds a warning header to the response. */
  readonly warn: (text: string) => void;
}

/** `heartbeat` includes rechecks. `change` is maintenance, or adding a check to a service. */
export type Action = 'register' | 'patch' | 'remove' | 'heartbeat' | 'change' | 'read';

/** A request about one service or check. */
export interface IdCall extends Call {
  readonly action: Action;
  readonly kind: OwnedKind;
  readonly id: string;
  /** The parsed body of a service's registration. */
  readonly body?: unknown;
  /** The parsed body of a check that is added to the service. */
  readonly addedCheck?: unknown;
}

export interface Context extends SharedContext {
  readonly owners: OwnerCache;
}

/** The agent by which the caller selects one instance among those that share an ID. Percent-encoded, in lower case. */
export function assignedNodeOf({ headers }: PoolRequest): string | undefined {
  return headerOf(headers, ASSIGNED_NODE_HEADER)?.toLowerCase();
}
