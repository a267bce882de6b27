/** The latest warning of each kind that gateways have reported to this leader, for `doctor`. */

import type { Clock } from '../../../shared/env.ts';
import type { GatewayWarning } from '../../../shared/model/gateway-warnings.ts';
import { MAX_GATEWAY_NAME_LENGTH } from '../../rpc/floating-messages.ts';

const MAX_AGE_MS = 24 * 3_600_000;
/** A gateway repeats these every 10 to 20 s while they hold. */
const REPEATED = /^certificate-|-rejected$|^agent-|-lost$/;
const REPEATED_MAX_AGE_MS = 30_000;

export interface GatewayWarnings {
  add(warning: GatewayWarning): void;
  list(): GatewayWarning[];
}

export function createGatewayWarnings(clock: Clock): GatewayWarnings {
  const latest = new Map<GatewayWarning['Kind'], { readonly Gateway: string; readonly atMs: number }>();
  return {
    add({ Kind, Gateway }) {
      latest.set(Kind, { Gateway: Gateway.slice(0, MAX_GATEWAY_NAME_LENGTH), atMs: clock.monotonicMs() });
    },
    list: () =>
      [...latest].flatMap(([Kind, { Gateway, atMs }]) =>
        clock.monotonicMs() - atMs < (REPEATED.test(Kind) ? REPEATED_MAX_AGE_MS : MAX_AGE_MS)
          ? { Kind, Gateway }
          : [],
      ),
  };
}
