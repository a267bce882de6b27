/** Lists catalog instances with their definitions, which servers know in full only for floating services. */

import { parseDurationNs } from '../../../shared/formats/durations.ts';
import { outputSummary } from '../../../shared/health/output-summary.ts';
import { localCheckMistakes, mistakesOf } from '../../../shared/instances/mistakes.ts';
import { healthSummary, storedDefinition } from '../../../shared/instances/stored-definition.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import type { InstanceDefinition } from '../../../shared/model/instance-definition.ts';
import { instanceHealth } from '../../../shared/model/instance-state.ts';
import { maintenanceEndOf } from '../../../shared/model/timed-maintenance.ts';
import { mapInChunks, type Steps } from '../../lib/steps.ts';
import { nameKey } from '../collections/byte-text.ts';
import { type Replacement, recentReplacements } from '../history/replacements.ts';
import { type QueryResult, resultFrom } from '../query-result.ts';
import type { InstanceRecord } from '../records.ts';
import type { Tables } from '../tables.ts';
import { topic } from '../topics.ts';
import { SERF_HEALTH } from './checks.ts';
import { currentParts, placedHere } from './floating-records.ts';
import { impliedAddressOf } from './implied-address.ts';

/** The approximate memory of one listed definition. */
const DEFINITION_BYTES = 600;

/** Omits sidecars and the servers' `consul` service. An empty `id` or `name` matches every instance. */
export function* instanceDefinitions(
  tables: Tables,
  { id, name, isMistaken }: { readonly id: string; readonly name: string; readonly isMistaken?: boolean },
): Steps<QueryResult<InstanceDefinition[]>> {
  const [idKey, serviceKey] = [nameKey(id), nameKey(name)];
  const matches = (key: string, actual: string): boolean => key === '' || key === nameKey(actual);
  const replacementOf = yield* recentReplacements(tables);
  const value = yield* mapInChunks(tables.instances.values(), (records) =>
    records
      .filter(({ service }) => matches(idKey, service.ID) && matches(serviceKey, service.Service))
      .flatMap((record) => describe(tables, record, replacementOf(record.service), !isMistaken) ?? [])
      .filter(({ Mistakes }) => !isMistaken || Mistakes !== undefined),
  );
  const result = resultFrom(
    ['nodes', 'services', 'checks', 'floating'],
    [topic.nodes, topic.services, topic.checksInState('any'), topic.floating],
    value,
    DEFINITION_BYTES * value.length,
  );
  return { ...result, unwatched: [topic.history, topic.leader] };
}

/** @param explainsChecks false for `doctor`, which has its own finding about checks of localhost */
function describe(
  tables: Tables,
  { nodeKey, service, checks }: InstanceRecord,
  replacement: Replacement | undefined,
  explainsChecks: boolean,
): InstanceDefinition | undefined {
  const node = tables.nodes.get(nodeKey);
  const placement = placedHere(tables, nodeKey, service.ID);
  const isSidecar = placement
    ? nameKey(placement.id) !== nameKey(service.ID)
    : service.ID === `${service.Proxy.DestinationServiceID}-sidecar-proxy`;
  if (node === undefined || isSidecar || service.ID === 'consul') return undefined;
  const [main = { service, checks: [] }, sidecar] = placement ? currentParts(tables, placement) : [];
  const hasAgent = node.checks.some(({ CheckID }) => nameKey(CheckID) === SERF_HEALTH);
  const Definition = storedDefinition(main, sidecar);
  const known = placement ? Definition : { ...Definition, Checks: checks.map(timingOf) };
  const Mistakes = mistakesOf(known, replacement?.formerAddress).map((mistake) =>
    replacement && mistake.Rule === 'replaced'
      ? { ...mistake, UntilMs: replacement.untilMs, IsNote: !replacement.hasReturned }
      : mistake,
  );
  if (
    explainsChecks &&
    placement &&
    checks.some(({ Output, Status }) => Status === 'critical' && Output !== '')
  )
    Mistakes.push(...localCheckMistakes(Definition, node.node.Address));
  const ImpliedAddress = placement && impliedAddressOf(placement);
  return {
    Node: node.node.Node,
    Source: placement ? 'floating' : hasAgent ? 'agent' : 'catalog',
    Version: placement?.generation ?? 0,
    ...healthSummary([...checks, ...node.checks]),
    ...stateOf([...checks, ...node.checks]),
    ...(Mistakes.length > 0 && { Mistakes }),
    ...(ImpliedAddress && { ImpliedAddress }),
    IsRedacted: false,
    Definition,
  };
}

/** Of an agent's own check, servers know only these settings, as text. Longer durations are no mistake. */
function timingOf({ Interval, Timeout }: HealthCheck): CheckDefinition {
  const ns = (text: string) => (/^\d{1,3}(\.\d+)?[nµ]s$/.test(text) ? parseDurationNs(text) : 0);
  return { Interval: ns(Interval), Timeout: ns(Timeout) };
}

function stateOf(
  Checks: readonly HealthCheck[],
): Pick<InstanceDefinition, 'State' | 'FailingOutput' | 'NodeMaintenance' | 'NodeMaintenanceEnd'> {
  const { failing, maintenance, state } = instanceHealth({ Checks }, 'proconsul');
  const [worst] = failing;
  const ofNode = maintenance.find(({ ServiceID }) => ServiceID === '');
  const NodeMaintenanceEnd = maintenanceEndOf(ofNode);
  return {
    State: state,
    ...(worst && { FailingOutput: outputSummary(worst.Output) || worst.Name }),
    ...(ofNode && { NodeMaintenance: ofNode.Notes }),
    ...(NodeMaintenanceEnd && { NodeMaintenanceEnd }),
  };
}
