/** Derives the services that ingress and terminating gateways expose from their configuration entries. */

import type { HealthEntry } from '../../../shared/model/catalog.ts';
import type { ConfigEntry, GatewayService } from '../../../shared/model/config-entry.ts';
import type { Steps } from '../../lib/steps.ts';
import { nameKey } from '../collections/byte-text.ts';
import { configEntriesOfKind, configEntry } from '../config-entries.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { instancesOf, type NodeMeta } from './catalog-queries.ts';
import { healthEntry } from './health-queries.ts';

const WILDCARD = '*';
const SERVERS = 'consul';

/** Ordered by service name; null when there are none. */
export function gatewayServices(tables: Tables, gateway: string): QueryResult<GatewayService[] | null> {
  const found = servicesOf(tables, gateway);
  const value = found.length === 0 ? null : found;
  return resultFrom(['config-entries', 'services'], [topic.configEntries, topic.services], value);
}

/** Instances of the services that a gateway exposes. */
export function gatewayInstances(tables: Tables, gateway: string): Steps<QueryResult<HealthEntry[]>> {
  const names = new Set(servicesOf(tables, gateway).map(({ Service: { Name: name } }) => name));
  return instancesOfAll(tables, [...names], {});
}

/** Instances of the ingress gateways that expose a service. */
export function exposingGateways(
  tables: Tables,
  service: string,
  nodeMeta: NodeMeta,
): Steps<QueryResult<HealthEntry[]>> {
  const exposes = (gateway: string) =>
    servicesOf(tables, gateway).some(({ Service }) => nameKey(Service.Name) === nameKey(service));
  const gateways = configEntriesOfKind(tables, 'ingress-gateway').value.map(({ Name }) => Name);
  return instancesOfAll(tables, gateways.filter(exposes), nodeMeta);
}

function* instancesOfAll(
  tables: Tables,
  names: readonly string[],
  nodeMeta: NodeMeta,
): Steps<QueryResult<HealthEntry[]>> {
  const found: HealthEntry[] = [];
  for (const name of names)
    for (const entry of yield* instancesOf(tables, name, 'service', [], nodeMeta, healthEntry))
      found.push(entry);
  return resultFrom(
    ['nodes', 'services', 'checks', 'config-entries'],
    [topic.configEntries, topic.nodes, topic.services, topic.checksInState('any')],
    found,
  );
}

function servicesOf(tables: Tables, gateway: string): GatewayService[] {
  const listed: GatewayService[] = [];
  const ingress = configEntry(tables, 'ingress-gateway', gateway).value;
  for (const listener of objectsIn(ingress, 'Listeners')) {
    for (const service of objectsIn(listener, 'Services')) {
      const { Port, Protocol } = listener;
      listed.push({
        ...headOf(ingress, service),
        ...(typeof Port === 'number' ? { Port } : {}),
        ...(typeof Protocol === 'string' ? { Protocol } : {}),
        ...(isTextList(service.Hosts) ? { Hosts: service.Hosts } : {}),
        ...indexesOf(ingress),
      });
    }
  }
  const terminating = configEntry(tables, 'terminating-gateway', gateway).value;
  for (const service of objectsIn(terminating, 'Services')) {
    listed.push({
      ...headOf(terminating, service),
      ...textsOf(service, ['CAFile', 'CertFile', 'KeyFile', 'SNI']),
      ...indexesOf(terminating),
    });
  }
  return listed
    .flatMap((entry) => (entry.Service.Name === WILDCARD ? expanded(tables, entry, listed) : [entry]))
    .sort((a, b) => (a.Service.Name < b.Service.Name ? -1 : a.Service.Name > b.Service.Name ? 1 : 0));
}

/** Expands a wildcard to all catalog services not listed by name, except the `consul` service. */
function expanded(
  tables: Tables,
  wildcard: GatewayService,
  listed: readonly GatewayService[],
): GatewayService[] {
  const byName = new Set(listed.map(({ Service: { Name: name } }) => name));
  const { CreateIndex, ModifyIndex, ...rest } = wildcard;
  return tables.serviceTags
    .values()
    .filter(({ name, tag }) => tag === undefined && !byName.has(name) && name !== SERVERS)
    .map(({ name }) => ({
      ...rest,
      Service: { Name: name },
      FromWildcard: true,
      CreateIndex,
      ModifyIndex,
    }));
}

type Fields = Readonly<Record<string, unknown>>;

function headOf(
  entry: ConfigEntry | null,
  service: Fields,
): Pick<GatewayService, 'Gateway' | 'Service' | 'GatewayKind'> {
  const name = typeof service.Name === 'string' ? service.Name : '';
  return { Gateway: { Name: entry?.Name ?? '' }, Service: { Name: name }, GatewayKind: entry?.Kind ?? '' };
}

function indexesOf(entry: ConfigEntry | null): Pick<GatewayService, 'CreateIndex' | 'ModifyIndex'> {
  return { CreateIndex: entry?.CreateIndex ?? 0, ModifyIndex: entry?.ModifyIndex ?? 0 };
}

function textsOf<K extends string>(fields: Fields, keys: readonly K[]): Partial<Record<K, string>> {
  const texts: Partial<Record<K, string>> = {};
  for (const key of keys) {
    const value = fields[key];
    if (typeof value === 'string' && value !== '') texts[key] = value;
  }
  return texts;
}

function isTextList(value: unknown): value is string[] {
  return Array.isArray(value) && value.length > 0 && value.every((item) => typeof item === 'string');
}

function objectsIn(fields: Fields | null, key: string): Fields[] {
  const value = fields?.[key];
  return Array.isArray(value)
    ? value.filter((item): item is Fields => typeof item === 'object' && item !== null)
    : [];
}
