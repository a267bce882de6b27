/** Says that all is well only of the agents that were examined, and only if the others are accounted for. */

import { someOf } from '../../../../shared/consumers/describe.ts';
import { printable } from '../../../cli-runtime/table.ts';
import type { ClusterFacts } from './facts.ts';
import { AGENT_NEVER_REACHED, unexaminedGateways } from './gateways.ts';

/** The first line of a report without findings. */
export function verdictOf(facts: ClusterFacts): string {
  const { agents, autopilot, unreachedServers = [] } = facts;
  const names = printable(agents.map(({ self }) => self.Config.NodeName).join(', '));
  if (autopilot === undefined) return `No findings for ${names}, but the health of the servers is unknown.`;
  if (AGENT_NEVER_REACHED.find(facts).length > 0)
    return `No findings for ${names}, but a gateway does not reach every agent.`;
  if (unreachedServers.length > 0 || unexamined(facts).length > 0)
    return `No findings for ${names}, but some agents or gateways were not checked.`;
  return facts.lacksChecks
    ? `No findings for ${names}, but this cluster does not support every check.`
    : `All is well with ${names}.`;
}

/** @returns the client agents and gateways for the list of skipped checks */
export function unexamined(facts: ClusterFacts): string[] {
  const clients = someOf(facts.unreachedClients?.toSorted() ?? []);
  const reason = 'no report, and not reached from this host; run `proconsul doctor` there';
  return [
    ...(clients === '' ? [] : [printable(`the clock of ${clients} (${reason})`)]),
    ...unexaminedGateways(facts),
  ];
}

/** Most client agents are closed to other hosts, so this does not change the verdict on the others. */
export function unexaminedSettings({ unexaminedClients = [] }: ClusterFacts): string[] {
  const names = someOf(unexaminedClients.toSorted());
  return names === ''
    ? []
    : [printable(`the settings and disks of ${names} (run \`proconsul doctor\` there)`)];
}
