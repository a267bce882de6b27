/** `Internal.*` and look-ups by address: reads of the catalog as a whole. */

import { HealthEntry } from '../../../shared/model/catalog.ts';
import type { Schema } from '../../../shared/model/schema.ts';
import { NodeInfo } from '../../../shared/model/ui.ts';
import { filterInSteps } from '../../lib/filter/apply.ts';
import type { Sliceable } from '../../lib/lazy-list.ts';
import type { Steps } from '../../lib/steps.ts';
import {
  catalogServiceAtAddress,
  internalNodeDump,
  internalNodeInfo,
  internalOutages,
  internalServiceDump,
  internalServiceSummary,
  internalUnknownHealth,
  operatorUsage,
} from '../../rpc/endpoints.ts';
import {
  nodeDump,
  nodeInfo,
  serviceAtAddress,
  serviceDump,
  usage,
} from '../../state/catalog/dump-queries.ts';
import { outages } from '../../state/catalog/outages.ts';
import { summarizeServices } from '../../state/catalog/service-summaries.ts';
import { unknownHealth } from '../../state/catalog/unknown-health.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { aggregated, readFromTables } from './define.ts';

const dump = (tables: Tables, { filter }: { readonly filter: string }) =>
  filtered(HealthEntry, filter, serviceDump(tables));
const dumped = readFromTables(internalServiceDump, dump);
const dumpedNodes = readFromTables(internalNodeDump, (tables, args) =>
  filtered(NodeInfo, args.filter, nodeDump(tables)),
);

export const dumpHandlers = [
  dumped,
  aggregated(
    readFromTables(internalServiceSummary, function* (tables, args) {
      const result = yield* dump(tables, args);
      return { ...result, value: yield* summarizeServices(result.value) };
    }),
    dumped,
    (args) => args,
    summarizeServices,
  ),
  readFromTables(internalOutages, outages),
  readFromTables(internalUnknownHealth, unknownHealth),
  readFromTables(operatorUsage, usage),
  // An expression must not see the hidden services of a visible node.
  aggregated(
    dumpedNodes,
    dumpedNodes,
    (args) => (args.filter ? { ...args, filter: '' } : undefined),
    (nodes, { filter }) => filterInSteps(NodeInfo, filter, nodes),
  ),
  readFromTables(internalNodeInfo, (tables, args) => nodeInfo(tables, args.node)),
  readFromTables(catalogServiceAtAddress, (tables, args) => serviceAtAddress(tables, args.address)),
];

function* filtered<T, List extends Sliceable<T>>(
  shape: Schema<T>,
  filter: string,
  source: Steps<QueryResult<List>>,
): Steps<QueryResult<List | T[]>> {
  const result = yield* source;
  return { ...result, value: yield* filterInSteps(shape, filter, result.value) };
}
