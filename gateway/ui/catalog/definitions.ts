/** Reads the definitions of instances, without the code that edits them, which the first script omits. */

import type { Query } from '../../../shared/client/transport.ts';
import { CATALOG_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { type ApiResponse, parseJson } from '../api.ts';
import type { Live } from '../live/live.ts';
import { useLive, useScope } from '../scope.ts';

/** The instances that the servers know. */
export function useCatalogInstances(query: Query = {}): Live<InstanceDefinition[]> {
  const { dc } = useScope();
  return useLive({ path: CATALOG_DEFINITIONS_PATH, query: { dc, ...query } }, readDefinitions);
}

export function readDefinitions(response: ApiResponse): InstanceDefinition[] {
  return Object.values(parseJson(response) as Record<string, InstanceDefinition>);
}
