/** What the virtual agent's reads show: the catalog's entries, in place of one agent's own. */

import { ConsulError } from '../../../shared/errors.ts';
import { agentKey, subjectOf, unavailableText } from '../../../shared/http/virtual-agent.ts';
import { warningHeaders } from '../../../shared/http/warning-header.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type { ReadOptions } from '../../rpc/backend.ts';
import {
  virtualAgentChecks,
  virtualAgentFloating,
  virtualAgentInstances,
  virtualAgentOutputs,
  virtualAgentOwners,
  virtualAgentServices,
} from '../../rpc/endpoints.ts';
import { isWorse } from '../../rpc/floating-messages.ts';
import type { ListedInstance } from '../../rpc/virtual-agent-messages.ts';
import type { FilteredList } from '../authorize.ts';
import { filteredHeaders, jsonReply, type Reply } from '../reply.ts';
import type { HttpRequest } from '../request.ts';
import { directionReply, locate, readAtServers, replyOf, viewOf } from './virtual-agent.ts';

/** Of the services that share an ID, the first agent's is shown. */
export async function allServices(request: HttpRequest): Promise<FilteredList<Service>> {
  const { meta, value } = await readAtServers(request, virtualAgentServices, poolOf(request));
  return { items: value.toReversed(), headers: filteredHeaders(meta, request.token()) };
}

/** Of the checks that share an ID, the worst is shown, and then the first agent's. */
export async function allChecks(request: HttpRequest): Promise<FilteredList<HealthCheck>> {
  const [{ meta, value }, current] = await Promise.all([
    readAtServers(request, virtualAgentChecks, poolOf(request)),
    withRecentOutputs(request),
  ]);
  const byStatus = (a: HealthCheck, b: HealthCheck) =>
    Number(isWorse(a.Status, b.Status)) - Number(isWorse(b.Status, a.Status));
  return {
    items: value.map(current).reverse().sort(byStatus),
    headers: filteredHeaders(meta, request.token()),
  };
}

export async function allInstances(request: HttpRequest, service: string): Promise<ListedInstance[]> {
  const [{ value }, current] = await Promise.all([
    readAtServers(request, virtualAgentInstances, { ...poolOf(request), service }),
    withRecentOutputs(request),
  ]);
  return value.map((instance) => ({ ...instance, checks: instance.checks.map(current) }));
}

/** Names the agents that the gateway has to ask. */
export async function ownersOfDefinitions(request: HttpRequest): Promise<Reply> {
  const { pool } = viewOf(request);
  const { value } = await readAtServers(request, virtualAgentOwners, {
    id: request.query.text('service-id'),
  });
  const Agents = value.flatMap((Name) => ((pool?.includes(agentKey(Name)) ?? true) ? { Name } : []));
  return Agents.length === 0
    ? jsonReply({}, request.isPretty)
    : directionReply({ Agents, Subject: 'the definitions' });
}

export interface InstanceRead {
  /** The response if nothing has the ID. */
  readonly missing: () => Reply;
  readonly show: (instance: ListedInstance) => Reply | Promise<Reply>;
  /** Makes the read wait for up to `waitMs` while this holds. */
  readonly blocking?:
    | { readonly isUnchanged: (service: Service) => boolean; readonly waitMs: number }
    | undefined;
}

/** The servers show a floating service. An agent's own is more current at that agent, which therefore gets the request. */
export async function readInstance(request: HttpRequest, id: string, read: InstanceRead): Promise<Reply> {
  const subject = { action: 'read', kind: 'service', id } as const;
  // The second round is for a service that has just ceased to float.
  for (let round = 0; round < 2; round++) {
    const outcome = await locate(request, subject);
    const { direction, refusal, warnings } = outcome;
    if (refusal?.code === 'not-found') {
      const reply = read.missing();
      return { ...reply, headers: [...reply.headers, ...warningHeaders(warnings)] };
    }
    if (direction === undefined) return replyOf(outcome);
    if (direction.Agents.every(({ Generation }) => Generation === undefined))
      return directionReply({ ...direction, Agents: direction.Agents.slice(0, 1) });
    const instance = await floatingInstance(request, direction.ID ?? id, read);
    if (instance !== null) return read.show(instance);
  }
  throw new ConsulError('refused', 503, unavailableText(subjectOf(subject)));
}

/** @returns the function that gives a check its latest output. Only a leader knows of any. */
export async function withRecentOutputs(request: HttpRequest): Promise<(check: HealthCheck) => HealthCheck> {
  const listed = viewOf(request).isLeaderless
    ? []
    : (await readAtServers(request, virtualAgentOutputs, {})).value;
  const outputs = new Map(
    listed.map(({ check, node, output }) => [`${node.length} ${node}${check}`, output]),
  );
  return (check) => {
    const Output =
      outputs.size === 0 ? undefined : outputs.get(`${check.Node.length} ${check.Node}${check.CheckID}`);
    return Output === undefined ? check : { ...check, Output };
  };
}

async function floatingInstance(
  request: HttpRequest,
  id: string,
  { blocking }: InstanceRead,
): Promise<ListedInstance | null> {
  const { clock } = request.context.dependencies.env;
  const endMs = clock.monotonicMs() + (blocking?.waitMs ?? 0);
  let options: Partial<ReadOptions> = {};
  for (;;) {
    const { meta, value } = await readAtServers(request, virtualAgentFloating, { id }, options);
    const waitMs = endMs - clock.monotonicMs();
    if (value === null || waitMs <= 0 || !blocking?.isUnchanged(value.service)) return value;
    options = { minIndex: meta.index, waitMs, signal: request.waitSignal() };
  }
}

function poolOf(request: HttpRequest): { pool?: string[] } {
  const { pool } = viewOf(request);
  return pool === undefined ? {} : { pool };
}
