/** Watches the list of services with the states of their instances. */

import { useEffect, useMemo, useState } from 'preact/hooks';
import { outputSummary } from '../../../shared/health/output-summary.ts';
import { type AgentProduct, countStates } from '../../../shared/model/instance-state.ts';
import { type ApiError, parseJson } from '../api.ts';
import type { Live } from '../live/live.ts';
import { type Fields, readNodes, readServices, records, type ServiceRow } from '../model.ts';
import { useLive, useScope } from '../scope.ts';
import { healthOf, useProduct } from './health.ts';
import { useWithOutages } from './outages.tsx';

/**
 * The summaries of Consul and of earlier releases lack the states, so there they come from the much larger
 * list of nodes.
 */
export function useServices(): Live<ServiceRow[]> & { readonly outagesError: ApiError | undefined } {
  const query = { dc: useScope().dc };
  const product = useProduct();
  const [isDerived, setDerived] = useState(false);
  const live = useLive({ path: `/v1/internal/ui/${isDerived ? 'nodes' : 'services'}`, query }, parseJson);
  const rows = useMemo(() => {
    if (live.value === undefined) return undefined;
    if (isDerived) return readServices(summarize(live.value, product));
    const [first] = records(live.value);
    return first === undefined || first.InstanceStates ? readServices(live.value) : null;
  }, [live.value, isDerived, product]);
  useEffect(() => {
    if (rows === null) setDerived(true);
  }, [rows]);
  const { error, value } = useWithOutages(rows ?? undefined);
  return { ...live, value, outagesError: error };
}

/** Derives what `/v1/internal/ui/services` reports from a `/v1/internal/ui/nodes` response. */
function summarize(json: unknown, product: AgentProduct): Fields[] {
  const instances = readNodes(json).flatMap((node) => node.instances);
  const serviceOf = new Map(instances.map(({ id, node, service }) => [`${node}\n${id}`, service]));
  return [...Map.groupBy(instances, ({ service }) => service)].map(([Name, all]) => {
    const healths = all.map(({ checks }) => healthOf(checks, product));
    const checks = healths.flatMap((health) => health.checks);
    const failing = ['critical', 'warning'].flatMap((worst) =>
      checks.filter(({ state }) => state === worst),
    )[0];
    return {
      Name,
      Kind: all[0]?.kind,
      Tags: [...new Set(all.flatMap(({ tags }) => tags))].sort(),
      Nodes: all.map(({ node }) => node),
      InstanceCount: all.length,
      InstanceStates: countStates(healths.map(({ state }) => state)),
      InstancesInMaintenance: healths.filter(({ isInMaintenance }) => isInMaintenance).length,
      FailingCheck: failing?.name,
      FailingOutput: outputSummary(failing?.output ?? ''),
      ProxyFor: all.map(({ node, proxyFor }) => serviceOf.get(`${node}\n${proxyFor}`)).find(Boolean),
    };
  });
}
