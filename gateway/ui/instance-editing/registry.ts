/** Hooks that connect the instance pages to the registry. */

import { useEffect, useMemo } from 'preact/hooks';
import {
  instanceKey,
  mergeInstances,
  type RegisteredInstance,
  type Send,
} from '../../../shared/apply/registry.ts';
import type { Query } from '../../../shared/client/transport.ts';
import { AGENT_DEFINITIONS_PATH } from '../../../shared/http/definition-paths.ts';
import { idOf } from '../../../shared/instances/canonical-definition.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { AbsenceError, ApiError, type CallApi } from '../api.ts';
import { readDefinitions, useCatalogInstances } from '../catalog/definitions.ts';
import { errorUnlessUnsupported } from '../components/unread.tsx';
import type { Live } from '../live/live.ts';
import { useLive, useScope } from '../scope.ts';

/** A gateway sends this request to every agent, so it is polled slowly. */
const AGENT_POLL_MS = 30_000;

export function useSend(): Send {
  const { call } = useScope();
  return useMemo(() => sendWith(call), [call]);
}

export function sendWith(call: CallApi): Send {
  return async ({ body, ...request }) => {
    const response = await call({
      ...request,
      ...(body !== undefined && { body: typeof body === 'string' ? new TextEncoder().encode(body) : body }),
    });
    if (!response.isFound) throw new ApiError(404, response.text || 'Not found');
    return response.text;
  };
}

/** Instances with their complete definitions. Valid only in the local datacenter. */
export function useInstances(query: Query = {}): Live<RegisteredInstance[]> {
  const catalog = useCatalogInstances(query);
  const local = useLive({ path: AGENT_DEFINITIONS_PATH, query, everyMs: AGENT_POLL_MS }, readDefinitions);
  // During an upgrade, the servers' list stands in for that of older agents.
  const isLocalSettled = local.value !== undefined || local.error instanceof AbsenceError;
  const value = useMemo(
    () => (catalog.value && isLocalSettled ? mergeInstances(catalog.value, local.value ?? []) : undefined),
    [catalog.value, local.value, isLocalSettled],
  );
  // Polls early when the catalog shows that an agent's services have changed.
  const onAgents = useMemo(
    () =>
      JSON.stringify(
        catalog.value?.flatMap(({ Source, Definition }) => (Source === 'agent' ? Definition : [])),
      ),
    [catalog.value],
  );
  useEffect(() => {
    if (local.value !== undefined) local.refresh();
  }, [local, onAgents]);
  const error = catalog.error ?? errorUnlessUnsupported(local.error);
  const refresh = (): void => {
    catalog.refresh();
    local.refresh();
  };
  return { ...catalog, value, error, refresh };
}

/** The URL segments that identify an instance. A floating service has no fixed node. */
export function instancePath({ Definition, Source, Node }: InstanceDefinition): string[] {
  return Source === 'floating' ? [idOf(Definition)] : [idOf(Definition), Node];
}

/** The name of the draft of an instance's form. */
export const instanceDraft = (instance: InstanceDefinition): string => `instance ${instanceKey(instance)}`;
