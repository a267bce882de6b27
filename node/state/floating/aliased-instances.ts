/** Finds the target of a floating service's alias check, on whichever node it is. */

import { machineAt } from '../../../shared/instances/machine-checks.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import { itemKey } from '../../../shared/model/final-removals.ts';
import type { AliasedInstance } from '../../../shared/model/floating.ts';
import { SERF_HEALTH } from '../catalog/checks.ts';
import { placedPart } from '../catalog/floating-records.ts';
import { compoundKey, keysUnder, nameKey } from '../collections/byte-text.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';

/** Only services of one agent, or floating ones, see each other's output without `service:read`. */
const HIDDEN_OUTPUT = 'is failing; set AliasNode to see why';

/**
 * A floating service takes precedence over agents' own. Only a placed check names the target, so that an agent's token
 * cannot read other services this way.
 *
 * @returns up to two instances; null if the check is not placed on the node, or while the target awaits a new node
 */
export function aliasedInstances(
  tables: Tables,
  alias: { readonly node: string; readonly service: string; readonly check: string },
): QueryResult<AliasedInstance[] | null> {
  const part = placedPart(tables, alias.node, alias.service);
  const own = part?.checks.find(({ check }) => check.CheckID === alias.check);
  const named = own?.definition?.AliasNode ? '' : (own?.definition?.AliasService ?? '');
  const id = named && presentId(tables, named, part?.service.Address ?? '');
  const placed = tables.floatingByService.get(nameKey(id));
  const nodeKeys = placed ? [nameKey(placed.node)] : tables.nodesByServiceId.values(keysUnder(nameKey(id)));
  const records = nodeKeys
    .slice(0, 2)
    .flatMap((key) => tables.instances.get(compoundKey(key, nameKey(id))) ?? []);
  const instances = records
    // Agents distinguish IDs by case.
    .filter(({ service }) => service.ID === id)
    .map(({ nodeKey, checks }) => ({
      // A live agent does not list its own `serfHealth`.
      checks: [...(tables.nodes.get(nodeKey)?.checks ?? []), ...checks]
        .filter(({ CheckID, Status }) => nameKey(CheckID) !== SERF_HEALTH || Status !== 'passing')
        // The agent selects the checks by the ID that it knows.
        .map((check) => (check.ServiceID === id ? { ...check, ServiceID: named } : check))
        .map((check) => (placed ? check : { ...check, Name: id, Output: `${id} ${HIDDEN_OUTPUT}` })),
    }));
  const health = records.map(({ service }) => topic.serviceHealth(service.Service));
  // While a floating target exists, other services cannot change the result.
  const candidates =
    placed && records.length > 0 ? [topic.floatingOn(placed.node)] : [topic.services, topic.floating];
  return resultFrom(
    ['nodes', 'services', 'checks', 'floating'],
    [topic.floatingOn(alias.node), ...candidates, ...health],
    id === '' || (placed && records.length === 0) ? null : instances,
  );
}

/** An instance that registers again may be stored under its ID's other form, plain or derived from its address. */
function presentId(tables: Tables, named: string, address: string): string {
  const host = machineAt(address) ?? address;
  const suffix = `@${host}`;
  const recordOf = (id: string) => tables.floatingByService.get(nameKey(id));
  const serviceOf = (id: string) => recordOf(id)?.parts.find(({ service }) => service.ID === id)?.service;
  const isOnHost = (service: Service | undefined): boolean =>
    service !== undefined && (machineAt(service.Address) ?? service.Address) === host;
  const isDerived = named.endsWith(suffix);
  const otherId = isDerived ? named.slice(0, -suffix.length) : named + suffix;
  const [target, other] = [serviceOf(named), serviceOf(otherId)];
  if (isOnHost(target) || !isOnHost(other)) return named;
  if (target !== undefined && target.Service !== other?.Service) return named;
  // Anybody may choose an ID that looks derived.
  return isDerived || recordOf(otherId)?.origin?.sharedIds?.includes(itemKey('service', named))
    ? otherId
    : named;
}
