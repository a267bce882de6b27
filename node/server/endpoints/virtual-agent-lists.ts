/** The lists of all agents as one: the floating services, and what the live agents of a gateway's pool have of their own. */

import { isNomadId } from '../../../shared/catalog/nomad.ts';
import { agentKey } from '../../../shared/http/virtual-agent.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import { GOSSIP_CHECK_ID } from '../../../shared/model/instance-state.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  virtualAgentChecks,
  virtualAgentFloating,
  virtualAgentInstances,
  virtualAgentServices,
} from '../../rpc/endpoints.ts';
import type { ListedInstance } from '../../rpc/virtual-agent-messages.ts';
import { passes, SERF_HEALTH } from '../../state/catalog/checks.ts';
import { placedHere } from '../../state/catalog/floating-records.ts';
import { compoundKey, keysFrom, keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import { type QueryResult, resultFrom } from '../../state/query-result.ts';
import type { InstanceRecord } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import { topic } from '../../state/topics.ts';
import { readFromTables } from './define.ts';

type Pool = readonly string[] | undefined;

const TABLES = ['nodes', 'services', 'checks', 'floating'] as const;
/** The entries are shared with the tables. */
const ENTRY_BYTES = 16;

export const virtualAgentListHandlers = [
  readFromTables(virtualAgentServices, function* (tables, { pool }): Steps<QueryResult<Service[]>> {
    const value: Service[] = [];
    yield* tables.instances.scanInSteps(keysFrom(''), ({ nodeKey, service }) => {
      if (isListed(tables, pool, nodeKey, service.ID, true)) value.push(service);
    });
    return resultFrom(
      TABLES,
      [topic.services, topic.floating, topic.checksInState('critical')],
      value,
      ENTRY_BYTES * value.length,
    );
  }),
  readFromTables(virtualAgentChecks, function* (tables, { pool }): Steps<QueryResult<HealthCheck[]>> {
    const value: HealthCheck[] = [];
    yield* tables.checks.scanInSteps(keysFrom(''), (check) => {
      if (isAgentsOwn(check) && isListed(tables, pool, nameKey(check.Node), check.ServiceID, true))
        value.push(check);
    });
    return resultFrom(
      TABLES,
      [topic.checksInState('any'), topic.floating],
      value,
      ENTRY_BYTES * value.length,
    );
  }),
  readFromTables(virtualAgentInstances, function* (tables, { pool, service: name }): Steps<
    QueryResult<ListedInstance[]>
  > {
    const value: ListedInstance[] = [];
    yield* tables.instancesByName.scanInSteps(keysUnder(nameKey(name)), (entry) => {
      if (entry.service.Service === name && isListed(tables, pool, entry.nodeKey, entry.service.ID, false))
        value.push(instanceOf(tables, entry));
    });
    return resultFrom(TABLES, [topic.serviceHealth(name)], value, 10 * ENTRY_BYTES * value.length);
  }),
  readFromTables(virtualAgentFloating, (tables, { id }) => {
    const record = tables.floatingByService.get(nameKey(id));
    const entry = record && tables.instances.get(compoundKey(nameKey(record.node), nameKey(id)));
    if (entry?.service.ID !== id) return resultFrom(TABLES, [topic.floating], null);
    return resultFrom(TABLES, [topic.serviceHealth(entry.service.Service)], instanceOf(tables, entry));
  }),
];

/** @param hidesNomad a Nomad client would deregister the services of the others */
function isListed(
  tables: Tables,
  pool: Pool,
  nodeKey: string,
  serviceId: string,
  hidesNomad: boolean,
): boolean {
  if (serviceId !== '' && placedHere(tables, nodeKey, serviceId) !== undefined) return true;
  if (serviceId === 'consul' || (hidesNomad && isNomadId(serviceId))) return false;
  const liveness = tables.checks.get(compoundKey(nodeKey, SERF_HEALTH));
  return liveness !== undefined && passes(liveness) && (pool?.includes(agentKey(liveness.Node)) ?? true);
}

function isAgentsOwn({ CheckID }: HealthCheck): boolean {
  return CheckID !== GOSSIP_CHECK_ID;
}

/** The catalog has empty tags where a definition has none, and agents show the difference. Only a placement keeps it. */
function instanceOf(tables: Tables, { checks, nodeKey, service }: InstanceRecord): ListedInstance {
  const { Tags } = placedHere(tables, nodeKey, service.ID)?.parts[0]?.service ?? {};
  const own =
    service.Tags?.length || Tags ? checks : checks.map((check) => ({ ...check, ServiceTags: null }));
  const ofNode = tables.nodes.get(nodeKey)?.checks.filter(isAgentsOwn) ?? [];
  return { service, checks: [...own, ...ofNode.map((check) => ({ ...check, ServiceTags: null }))] };
}
