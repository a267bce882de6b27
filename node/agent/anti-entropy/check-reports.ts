/** Reports check results under the agent's own identity, when the servers deny the token that registered them. */

import type { HealthCheck } from '../../../shared/model/catalog.ts';
import type { CheckReport, CheckReportOutcome, StandIn } from '../../../shared/model/check-report.ts';
import type { LocalState } from '../local/local-state.ts';
import { checkReport, isDenied } from './messages.ts';

export interface CheckReportOptions {
  readonly state: LocalState;
  readonly nodeName: () => string;
  /** Sends with the agent's token. @throws ConsulError */
  readonly send: (report: CheckReport) => Promise<CheckReportOutcome>;
}

/** Invariant: `#standIns` holds the stand-in that the servers chose in the last report of each service. */
export class CheckReports {
  readonly #options: CheckReportOptions;
  /** By service ID. */
  readonly #standIns = new Map<string, StandIn>();

  constructor(options: CheckReportOptions) {
    this.#options = options;
  }

  standInOf(serviceId: string): StandIn | undefined {
    return this.#standIns.get(serviceId);
  }

  /** The check as it must be registered: a stand-in keeps its result until the next report. */
  shown(check: HealthCheck): HealthCheck {
    const standIn = this.#standIns.get(check.ServiceID);
    return standIn?.CheckID === check.CheckID ? { ...check, ...standIn } : check;
  }

  /**
   * Reports all checks of a service.
   *
   * @returns whether the catalog now equals the local service and its checks
   * @throws ConsulError if no server responded
   */
  async ofService(serviceId: string): Promise<boolean> {
    const { nodeName, state } = this.#options;
    const record = state.service(serviceId);
    const checks = state.checkIdsOf(serviceId).flatMap((id) => state.checks().get(id) ?? []);
    // A floating service is registered with the agent's token in the first place.
    const isLocal = record !== undefined && record.floating === undefined;
    const outcome = isLocal ? await this.#send(checkReport(nodeName(), record.service, checks)) : undefined;
    if (outcome?.StandIn) this.#standIns.set(serviceId, outcome.StandIn);
    else this.#standIns.delete(serviceId);
    return outcome?.IsInSync === true;
  }

  /** Like `ofService`, for one check of the node. */
  async ofNodeCheck(checkId: string): Promise<boolean> {
    const check = this.#options.state.checks().get(checkId);
    if (check?.ServiceID !== '') return false;
    return (await this.#send(checkReport(this.#options.nodeName(), undefined, [check])))?.IsInSync === true;
  }

  /** @returns undefined if the servers take no report from this agent */
  async #send(report: CheckReport): Promise<CheckReportOutcome | undefined> {
    try {
      return await this.#options.send(report);
    } catch (error) {
      if (!isDenied(error)) throw error;
      return undefined;
    }
  }
}
