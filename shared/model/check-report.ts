/** The report with which an agent updates check results when it cannot register them. */

import { CatalogCheck, CatalogService } from './catalog.ts';
import { bool, listOf, orNull, type Static, struct, text } from './schema.ts';

export const CheckReport = struct(
  "An agent's service with all its checks, or node checks without a service.",
  {
    Node: text(),
    Service: orNull(CatalogService),
    Checks: listOf(CatalogCheck),
  },
);
export type CheckReport = Static<typeof CheckReport>;

export const StandIn = struct('A check that also shows the results of checks that the catalog lacks.', {
  CheckID: text(),
  Status: text(),
  Output: text(),
});
export type StandIn = Static<typeof StandIn>;

export const CheckReportOutcome = struct('', {
  IsInSync: bool('The catalog now has everything in the report, definitions included.'),
  StandIn: orNull(StandIn),
});
export type CheckReportOutcome = Static<typeof CheckReportOutcome>;
