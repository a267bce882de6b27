/** The probe interface and its result. */

import type { CheckStatus } from '../../../shared/model/catalog.ts';

export interface CheckResult {
  readonly status: CheckStatus;
  /** Already within the check's output limit. */
  readonly output: string;
  /** Set by a TCP probe of a closed port, as opposed to a timeout or an unreachable host. */
  readonly isRefused?: boolean;
  /** Set if the connection broke during the probe, so that the next failure is likely to have another reason. */
  readonly isInterrupted?: boolean;
  /** Set if a TTL check keeps its status because this gateway is down. Empty if the gateway is unknown. */
  readonly awaitedGateway?: string;
  /** Set if a TTL check is critical only because of a crash, and regains this status when its port opens. */
  readonly suspendedStatus?: SuspendedStatus | undefined;
}

export type SuspendedStatus = 'passing' | 'warning';

/**
 * Runs one probe. Resolves within the check's timeout plus cleanup time and never rejects. After `signal`
 * aborts it resolves promptly, and the result is ignored.
 */
export type CheckProbe = (signal: AbortSignal) => Promise<CheckResult>;

/**
 * Sends a check's request and keeps the connection. Calls `responded` once the response is complete, unless the server
 * has said that it will close. Settles when the connection has ended, which `signal` forces.
 */
export type CheckConnection = (signal: AbortSignal, responded: () => void) => Promise<void>;

export const passing = (output: string): CheckResult => ({ status: 'passing', output });
export const warning = (output: string): CheckResult => ({ status: 'warning', output });
export const critical = (output: string): CheckResult => ({ status: 'critical', output });
