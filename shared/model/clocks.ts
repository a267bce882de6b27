/** The clocks of agents and gateways, as the leader has seen them in their reports. */

import { choice, float, listOf, type Static, struct, text } from './schema.ts';

export const CLOCKS_PATH = '/v1/internal/proconsul/clocks';

export const ClockList = listOf(
  struct('The wall clock of an agent or gateway.', {
    Kind: choice('', 'agent', 'gateway'),
    Name: text(),
    TimeMs: float('What the clock shows now, in Unix milliseconds, unless it has jumped since its report.'),
    ErrorMs: float('An allowance for the time that the report took to arrive.'),
  }),
);
export type ClockList = Static<typeof ClockList>;
