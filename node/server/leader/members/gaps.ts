/** Names the agents and gateways whose counts are missing from a list of consumers or callers. */

import { someOf } from '../../../../shared/consumers/describe.ts';
import { gatewayNameOf } from '../../../../shared/model/gateway-status.ts';
import type { Source } from '../../../../shared/model/member-report.ts';
import type { AclFilter } from '../../../acl/caller.ts';
import type { LeaderContext } from '../leader-context.ts';
import type { MemberTable } from './member-table.ts';

const TITLES = { lookups: 'Lookups', callers: 'Callers' };

export function* gapsIn(
  table: MemberTable,
  fact: keyof typeof TITLES,
  { datacenter, lan, wan }: LeaderContext,
  filter: AclFilter,
): Iterable<string> {
  // A failed agent may only be cut off, and still serve from its caches.
  const members = lan.members().filter(({ status }) => status === 'alive' || status === 'failed');
  const agents = members
    .map(({ name }) => name)
    .filter((name) => !table.get({ source: 'agent', name }, fact));
  yield* unreported(TITLES[fact], 'agent', agents, (name) => filter.canRead('node', name));
  yield* unreported(TITLES[fact], 'gateway', unreportedGateways(table, fact), () =>
    filter.canRead('operator', ''),
  );
  if (wan?.members().some(({ status, tags }) => status === 'alive' && tags.dc !== datacenter))
    yield `${TITLES[fact]} from other datacenters are not counted.`;
}

/** Leaves out failed agents, because one of them is usually the dead host in question. */
export function hasLookupsOfLiveMembers(table: MemberTable, { lan }: LeaderContext): boolean {
  return (
    lan
      .members()
      .every(({ name, status }) => status !== 'alive' || table.get({ source: 'agent', name }, 'lookups')) &&
    unreportedGateways(table, 'lookups').length === 0
  );
}

function unreportedGateways(table: MemberTable, fact: keyof typeof TITLES): string[] {
  // A gateway that has stopped was still reporting when it was last seen.
  const polls = table.current('polls').filter((poll) => !table.get(poll, fact, poll.receivedMs));
  return [...new Set(polls.map(({ name }) => gatewayNameOf(name)))];
}

function* unreported(what: string, source: Source, names: string[], isVisible: (name: string) => boolean) {
  const visible = someOf(names.filter(isVisible).sort());
  const who = `${names.length} ${source}${names.length === 1 ? '' : 's'}${visible && ` (${visible})`}`;
  if (names.length > 0) yield `${what} at ${who} may be missing: no recent report.`;
}
