/** Names the services that a lookup may have come from, by its token and its address. */

import type { Clock } from '../../../../shared/env.ts';
import { plainAddress } from '../../../../shared/formats/ip.ts';
import { isLoopbackHost } from '../../../../shared/http/cross-origin.ts';
import type { Callers, ReportedLookup } from '../../../../shared/model/consumers.ts';
import type { Steps } from '../../../lib/steps.ts';
import { linked, ROLES, tokenByAccessor } from '../../../state/acl.ts';
import { nameKey } from '../../../state/collections/byte-text.ts';
import { ALL } from '../../../state/collections/ordered-map.ts';
import { tableIndex } from '../../../state/table-indexes.ts';
import type { Tables } from '../../../state/tables.ts';

const MAX_CANDIDATES = 10;
/** Limits rebuilding the index to about a hundredth of the leader's time: 100,000 instances are read every 10 s. */
const INDEX_AGE_MS_PER_INSTANCE = 0.1;

export type AddressIndex = ReadonlyMap<string, ReadonlySet<string>>;

/** @returns a function that finds the names of the services at each address, and reuses a recent result */
export function addressIndexer(clock: Clock): (tables: Tables) => Steps<AddressIndex> {
  let names: AddressIndex = new Map();
  let version = 0;
  let untilMs = 0;
  return function* (tables) {
    const current = tableIndex(tables, 'services', 'nodes');
    if (current === version || clock.monotonicMs() < untilMs) return names;
    untilMs = clock.monotonicMs() + INDEX_AGE_MS_PER_INSTANCE * tables.instances.size;
    const found = new Map<string, Set<string>>();
    yield* tables.instances.scanInSteps(ALL, ({ nodeKey, service: { Address, ID, Kind, Service } }) => {
      // A floating service does not run on the node that checks it.
      const isFloating = tables.floatingByService.get(nameKey(ID)) !== undefined;
      const address = isFloating ? Address : addressOnNode(tables, nodeKey, Address);
      if (address === '' || Service === 'consul' || Kind === 'connect-proxy') return;
      found.set(address, (found.get(address) ?? new Set()).add(Service));
    });
    [names, version] = [found, current];
    return found;
  };
}

/** Replaces an address that means the node itself with the one that other machines see. */
export function addressOnNode(tables: Tables, node: string, address: string): string {
  return address === '' || isLoopbackHost(address)
    ? (tables.nodes.get(nameKey(node))?.node.Address ?? address)
    : address;
}

/** A service identity outranks the address, which only narrows a token that has several. */
export function callersOf(
  tables: Tables,
  { accessor, address, protocol }: ReportedLookup,
  atAddress: ReadonlySet<string> = new Set(),
): Callers {
  // The token of a DNS lookup is the listener's, not the client's.
  const token = protocol === 'dns' ? undefined : tokenByAccessor(tables, accessor);
  const holders = token === undefined ? [] : [token, ...linked(tables, ROLES, token.Roles)];
  const identities = new Set(
    holders.flatMap(({ ServiceIdentities = [], TemplatedPolicies = [] }) => [
      ...ServiceIdentities.map(({ ServiceName }) => ServiceName),
      ...TemplatedPolicies.flatMap(({ TemplateName, TemplateVariables }) =>
        TemplateName === 'builtin/service' ? (TemplateVariables?.name ?? []) : [],
      ),
    ]),
  );
  const names = [identities.intersection(atAddress), identities].find(({ size }) => size > 0) ?? atAddress;
  const [first = ''] = names;
  if (names.size === 1 && identities.size > 0) return { Caller: first, Candidates: [] };
  // A loopback client may be any program on its machine, whereas another address often belongs to one container.
  if (names.size === 1 && !isLoopbackHost(plainAddress(address)))
    return { Caller: first, Candidates: [], IsGuess: true };
  // A shortened list could lack the real caller.
  return { Caller: '', Candidates: names.size > MAX_CANDIDATES ? [] : [...names].sort() };
}
