/** The markers of a status that is not current, and their descriptions for `doctor` and the web UI. */

import { decodeRoute } from '../floating/gateway-route.ts';
import type { UnknownHealth } from '../model/unknown-health.ts';

export const UNKNOWN_HEALTH_PATH = '/v1/internal/ui/unknown-health';

/** The `Type` of the placeholder for a check whose file was deleted, on agents before 0.11.0. It keeps the last status. */
export const LOST_CHECK_TYPE = 'lost';

/** A syncer's instances have this owner, and its writer holds this lock, each followed by the cluster's name. */
export const SYNCER_OWNER_PREFIX = 'source:kubernetes/';
export const SYNCER_LOCK_PREFIX = 'proconsul/sync/kubernetes/';
export const READINESS_CHECK_TYPE = 'kubernetes-readiness';

export function reasonText({ Node, Reason, Subject }: UnknownHealth): string {
  switch (Reason) {
    case 'gateway':
      return `checks wait for heartbeats through ${Subject === '' ? 'a gateway' : `gateway ${decodeRoute(Subject).listener}`}`;
    case 'check-file':
      return `the file of check ${JSON.stringify(Subject)} is missing on ${Node}`;
    case 'syncer':
      return `no syncer confirms it for the Kubernetes cluster ${JSON.stringify(Subject)}`;
    default:
      return Reason satisfies never;
  }
}
