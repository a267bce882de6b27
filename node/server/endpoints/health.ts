/** `Health.*`: checks, and services with their health. */

import { HealthCheck, HealthEntry } from '../../../shared/model/catalog.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  type HealthServiceArgs,
  healthChecksInState,
  healthNodeChecks,
  healthServiceChanges,
  healthServiceChecks,
  healthServiceNodes,
} from '../../rpc/endpoints.ts';
import { exposingGateways } from '../../state/catalog/gateway-queries.ts';
import {
  checksInState,
  isPassing,
  nodeChecks,
  serviceChecks,
  serviceHealth,
} from '../../state/catalog/health-queries.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { changesOf, filteredAndSorted, readFromTables } from './define.ts';

export const healthHandlers = [
  readFromTables(healthNodeChecks, (tables, { node, filter }) =>
    filteredAndSorted(
      tables,
      nodeChecks(tables, node),
      HealthCheck,
      { filter, near: '' },
      (check) => check.Node,
    ),
  ),
  readFromTables(healthServiceChecks, (tables, args) => {
    const result = serviceChecks(tables, args.service, args.nodeMeta);
    return filteredAndSorted(tables, result, HealthCheck, args, (check) => check.Node);
  }),
  readFromTables(healthChecksInState, (tables, args) => {
    const result = checksInState(tables, args.state, args.nodeMeta);
    return filteredAndSorted(tables, result, HealthCheck, args, (check) => check.Node);
  }),
  readFromTables(healthServiceNodes, listInstances),
  changesOf(healthServiceChanges, listInstances),
];

function* listInstances(tables: Tables, args: HealthServiceArgs): Steps<QueryResult<HealthEntry[]>> {
  const { kind, nodeMeta, service, tags } = args;
  const result =
    kind === 'ingress'
      ? exposingGateways(tables, service, nodeMeta)
      : serviceHealth(tables, service, kind, tags, nodeMeta);
  const narrow = yield* filteredAndSorted(tables, result, HealthEntry, args, (entry) => entry.Node.Node);
  return args.passingOnly ? { ...narrow, value: narrow.value.filter(isPassing) } : narrow;
}
