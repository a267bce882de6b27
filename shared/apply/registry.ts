/** Reads and changes service instances over the HTTP API, for the CLI and the web UI. */

import { AGENT_DEFINITIONS_PATH, CATALOG_DEFINITIONS_PATH } from '../http/definition-paths.ts';
import { ASSIGNED_NODE_HEADER } from '../http/virtual-agent.ts';
import { identifiedChecks, idOf } from '../instances/canonical-definition.ts';
import { unmanagedReason } from '../instances/unmanaged.ts';
import { namingAbsence } from '../model/api/support.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { InstanceDefinition } from '../model/instance-definition.ts';
import { explainTimedRefusal, maintenanceQuery } from '../model/timed-maintenance.ts';

export interface RegistryRequest {
  readonly method: 'GET' | 'POST' | 'PUT';
  readonly path: string;
  readonly query: Readonly<Record<string, string | number | readonly string[]>>;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
}

/** Resolves to the body of a 200 response. Otherwise rejects with an error whose `status` is 0 without a response. */
export type Send = (request: RegistryRequest) => Promise<string>;

export interface RegisteredInstance extends InstanceDefinition {
  /** Another node has an instance with the same ID. */
  readonly isIdShared: boolean;
}

/** The catalog compares IDs without regard to case. */
export const idKey = ({ Definition }: InstanceDefinition): string => idOf(Definition).toLowerCase();
export const instanceKey = (instance: InstanceDefinition): string =>
  JSON.stringify([idKey(instance), instance.Source === 'floating' ? '' : instance.Node]);

export function statusOf(error: unknown): number {
  return error instanceof Error && 'status' in error ? Number(error.status) : 0;
}

/** @param id limits the result to instances with this ID */
export async function readInstances(send: Send, id = ''): Promise<RegisteredInstance[]> {
  const read = async (path: string) =>
    JSON.parse(await send({ method: 'GET', path, query: id === '' ? {} : { 'service-id': id } }));
  try {
    const [catalog, local] = await Promise.all([
      read(CATALOG_DEFINITIONS_PATH),
      read(AGENT_DEFINITIONS_PATH),
    ]);
    return mergeInstances(catalog, Object.values(local));
  } catch (error) {
    throw namingAbsence('Managing instances', error);
  }
}

/** Completes the servers' list with the definitions that only agents have. Sorted by name and ID. */
export function mergeInstances(
  catalog: readonly InstanceDefinition[],
  local: readonly InstanceDefinition[],
): RegisteredInstance[] {
  const merged = new Map(catalog.map((instance) => [instanceKey(instance), instance]));
  for (const instance of local) {
    // Only the servers know the node's checks, so their report of the health is kept.
    const reported = merged.get(instanceKey(instance)) ?? instance;
    const { Status, Maintenance } = reported;
    const { MaintenanceEnd: _, ...own } = instance;
    merged.set(instanceKey(instance), { ...reported, ...own, Status, Maintenance });
  }
  const { compare } = new Intl.Collator('en', { numeric: true });
  return [...Map.groupBy(merged.values(), idKey).values()]
    .flatMap((group) => group.map((instance) => ({ ...instance, isIdShared: group.length > 1 })))
    .sort(({ Definition: a }, { Definition: b }) => compare(a.Name, b.Name) || compare(idOf(a), idOf(b)));
}

/** Why this token cannot change the instance, or undefined. */
export function readOnlyReason(instance: InstanceDefinition): string | undefined {
  const denied = `The token lacks service:write on ${JSON.stringify(instance.Definition.Name)}.`;
  return unmanagedReason(instance) ?? (instance.Version === 0 ? denied : undefined);
}

/** Creates a floating service, or replaces `present`. Fails with 409 if the instance has changed since it was read. */
export function register(
  send: Send,
  definition: ServiceDefinition,
  present?: RegisteredInstance,
  { isRestored = false } = {},
): Promise<string> {
  const kept = new Set(identifiedChecks(definition).map(({ CheckID }) => CheckID));
  const removesChecks =
    present !== undefined && identifiedChecks(present.Definition).some(({ CheckID }) => !kept.has(CheckID));
  const write = (current?: RegisteredInstance) =>
    send({
      method: 'PUT',
      path: '/v1/agent/service/register',
      query: {
        cas: current?.Version ?? 0,
        'replace-existing-checks': String(removesChecks),
        ...(isRestored && { restored: 'true' }),
      },
      headers: current ? routingHeaders(current) : {},
      body: JSON.stringify(definition),
    });
  return present ? followingMove(send, present, write) : write();
}

/** Fails with 409 if the instance has changed since it was read. */
export function deregister(send: Send, instance: RegisteredInstance): Promise<string> {
  return followingMove(send, instance, (current) =>
    // The servers do not know the version of an agent's own instance.
    send(requestFor(current, 'deregister', current.Source === 'agent' ? {} : { cas: current.Version })),
  );
}

/** @param forMs the time after which it ends by itself */
export function setMaintenance(
  send: Send,
  instance: RegisteredInstance,
  enable: boolean,
  reason: string,
  forMs?: number,
): Promise<string> {
  const query = { ...maintenanceQuery(enable, forMs), reason };
  return send(requestFor(instance, 'maintenance', query)).catch(explainTimedRefusal);
}

/** A move changes a floating service's version. Repeats the write once if its definition is still the same. */
async function followingMove(
  send: Send,
  seen: RegisteredInstance,
  write: (current: RegisteredInstance) => Promise<string>,
): Promise<string> {
  try {
    return await write(seen);
  } catch (error) {
    if (statusOf(error) !== 409 || seen.Source !== 'floating') throw error;
    const moved = (await readInstances(send, idOf(seen.Definition))).find(
      ({ Source, Node, Definition }) =>
        Source === 'floating' &&
        Node !== seen.Node &&
        JSON.stringify(Definition) === JSON.stringify(seen.Definition),
    );
    if (moved === undefined) throw error;
    return write(moved);
  }
}

function requestFor(
  instance: RegisteredInstance,
  action: string,
  query: RegistryRequest['query'],
): RegistryRequest {
  const path = `/v1/agent/service/${action}/${encodeURIComponent(idOf(instance.Definition))}`;
  return { method: 'PUT', path, query, headers: routingHeaders(instance) };
}

/** Without a node name, a gateway would apply the request to any or all agents that have the ID. */
function routingHeaders({ Source, Node }: RegisteredInstance): Record<string, string> {
  if (Source === 'floating')
    return { 'X-Proconsul-Floating': '1', [ASSIGNED_NODE_HEADER]: encodeURIComponent(Node) };
  return Node === '' ? {} : { 'X-Proconsul-Node': Node };
}
