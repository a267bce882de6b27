/** `Catalog.*`: nodes, services and their registration. */

import { portsProblem } from '../../../shared/catalog/service-ports.ts';
import { refused } from '../../../shared/errors.ts';
import { isAnyAddress } from '../../../shared/instances/service-fields.ts';
import {
  type DeregisterRequest,
  Node,
  type RegisterRequest,
  Service,
  ServiceNode,
} from '../../../shared/model/catalog.ts';
import type { CheckReport } from '../../../shared/model/check-report.ts';
import { compileFilter, filterInSteps, matchingItems } from '../../lib/filter/apply.ts';
import type { Steps } from '../../lib/steps.ts';
import type { AclView } from '../../rpc/access.ts';
import {
  catalogDeregister,
  catalogListNodes,
  catalogListServices,
  catalogNodeServiceList,
  catalogNodeServices,
  catalogRegister,
  catalogReportChecks,
  catalogServiceChanges,
  catalogServiceNodes,
  type ServiceArgs,
} from '../../rpc/endpoints.ts';
import { listNodes, listServices, nodeServices, serviceNodes } from '../../state/catalog/catalog-queries.ts';
import { withoutEmptyFields } from '../../state/catalog/catalog-records.ts';
import { deregister, isBulkChange, isBulkRemoval, register } from '../../state/catalog/catalog-writes.ts';
import { isBulkReport, reportChecks } from '../../state/catalog/check-reports.ts';
import { passingServiceNodes } from '../../state/catalog/health-queries.ts';
import { requireEntriesFit } from '../../state/catalog/instance-size.ts';
import type { QueryResult } from '../../state/query-result.ts';
import type { Tables } from '../../state/tables.ts';
import { logCommand } from '../commands/commands.ts';
import { entryAdmission } from '../meta-key-admission.ts';
import { checkTypeOf } from './check-type.ts';
import { changesOf, filteredAndSorted, readFromTables, writeByCommand } from './define.ts';

const registered = logCommand(
  'register',
  function* (
    change,
    { request, admitsMetaKeys }: { request: RegisterRequest; admitsMetaKeys?: true; nowMs: number },
  ): Steps<true> {
    yield* register(admitsMetaKeys ? { ...change, admitsMetaKeys } : change, request);
    return true;
  },
  (tables, { request }) => isBulkChange(tables, request),
);

const deregistered = logCommand(
  'deregister',
  function* (
    change,
    { request }: { request: Omit<DeregisterRequest, 'Datacenter'>; nowMs: number },
  ): Steps<true> {
    const mayBeAutomatic = request.KeepFloating === true && request.IsRequested !== true;
    yield* deregister({ ...change, mayBeAutomatic }, request);
    return true;
  },
  (tables, { request }) => isBulkRemoval(tables, request),
);

const checksReported = logCommand(
  'report-checks',
  (change, { report }: { report: CheckReport; nowMs: number }) => reportChecks(change, report),
  (tables, { report }) => isBulkReport(tables, report),
);

export const catalogHandlers = [
  readFromTables(catalogListNodes, (tables, args) =>
    filteredAndSorted(tables, listNodes(tables, args.nodeMeta), Node, args, (node) => node.Node),
  ),
  {
    ...readFromTables(catalogListServices, serviceNames),
    queryVisible: (tables: Tables, args: ServiceNamesArgs, { canReadNode }: AclView) =>
      canReadNode && serviceNames(tables, args, canReadNode),
  },
  readFromTables(catalogServiceNodes, listInstances),
  changesOf(catalogServiceChanges, listInstances),
  readFromTables(catalogNodeServices, function* (tables, args) {
    const result = nodeServices(tables, args.node);
    const found = result.value;
    // A bad filter is refused even when there is nothing to apply it to.
    const services = yield* filterInSteps(Service, args.filter, found?.Services ?? []);
    if (found === null) return { ...result, value: null };
    const byId = Object.fromEntries(services.map((service): [string, Service] => [service.ID, service]));
    return { ...result, value: { Node: found.Node, Services: byId } };
  }),
  // Consul shows null, not an empty list, when the node has no services at all.
  readFromTables(catalogNodeServiceList, function* (tables, args) {
    const result = nodeServices(tables, args.node);
    const found = result.value;
    const services = yield* filterInSteps(Service, args.filter, found?.Services ?? []);
    if (found === null) return { ...result, value: { Node: null, Services: null } };
    return {
      ...result,
      value: { Node: found.Node, Services: found.Services.length === 0 ? null : services },
    };
  }),
  writeByCommand(catalogRegister, [registered], (args, context, tables) => {
    const request = registration(args, context.datacenter);
    const { Node: node, Service: service } = request;
    requireEntriesFit(tables, [{ node, service, checks: request.Checks ?? [] }]);
    const admission = args.IsMetaAccepted
      ? ({ admitsMetaKeys: true } as const)
      : entryAdmission(context, tables, service ? [{ node, service }] : []);
    return registered({ request, ...admission, nowMs: context.env.clock.nowMs() });
  }),
  writeByCommand(catalogDeregister, [deregistered], (args, { env }) => {
    if (!args.Node) throw refused('Must provide node');
    return deregistered({
      request: {
        Node: args.Node,
        ServiceID: args.ServiceID ?? '',
        CheckID: args.CheckID ?? '',
        ...(args.KeepFloating === true && { KeepFloating: true }),
        ...(args.IsRequested === true && { IsRequested: true }),
        ...(args.IsFinal === true && { IsFinal: true }),
      },
      nowMs: env.clock.nowMs(),
    });
  }),
  writeByCommand(catalogReportChecks, [checksReported], ({ Checks, Node: node, Service: service }, { env }) =>
    checksReported({
      report: {
        Node: node,
        Service: service && withoutEmptyFields(service),
        Checks: Checks.map(withoutEmptyFields),
      },
      nowMs: env.clock.nowMs(),
    }),
  ),
];

function listInstances(tables: Tables, args: ServiceArgs): Steps<QueryResult<ServiceNode[]>> {
  const query = args.passingOnly ? passingServiceNodes : serviceNodes;
  const result = query(tables, args.service, args.kind, args.tags, args.nodeMeta);
  return filteredAndSorted(tables, result, ServiceNode, args, (instance) => instance.Node);
}

/**
 * Validates a request in Consul's order and fills in its defaults.
 *
 * @throws ConsulError with Consul's message
 */
function registration(args: RegisterRequest, datacenter: string): RegisterRequest {
  if (!args.Node) throw refused('Must provide node');
  if (!args.Address && !args.SkipNodeUpdate) {
    throw refused('Must provide address if SkipNodeUpdate is not set');
  }
  if (args.ID) checkNodeId(args.ID);
  const checks = [...(args.Checks ?? []), ...(args.Check ? [args.Check] : [])];
  if ([args, args.Service, ...checks].some((part) => part?.PeerName))
    throw refused('cannot register requests with PeerName in them');
  if (checks.some((check) => !check.CheckID && !check.Name))
    throw refused('Must provide a CheckID or Name for each check');
  return {
    Datacenter: args.Datacenter || datacenter,
    ID: args.ID ?? '',
    Node: args.Node,
    Address: args.Address ?? '',
    TaggedAddresses: args.TaggedAddresses ?? null,
    NodeMeta: args.NodeMeta ?? null,
    Service: args.Service ? withoutEmptyFields(namedService(args.Service)) : null,
    Check: null,
    Checks: checks.map((check) =>
      withoutEmptyFields({
        ...check,
        Node: check.Node || args.Node,
        CheckID: check.CheckID || check.Name,
        Type: check.Type || checkTypeOf(check.Definition ?? {}),
      }),
    ),
    SkipNodeUpdate: args.SkipNodeUpdate ?? false,
    ...(args.Locality !== undefined && { Locality: args.Locality }),
    ...(args.Repeats !== undefined && { Repeats: args.Repeats }),
    ...(args.Floating !== undefined && { Floating: args.Floating }),
    ...(args.UnlessFloating === true && { UnlessFloating: true }),
  };
}

type ServiceRegistration = NonNullable<RegisterRequest['Service']>;

/**
 * Defaults the service's ID to its name.
 *
 * @throws ConsulError if the name is missing or the address or ports are invalid
 */
export function namedService(service: ServiceRegistration): ServiceRegistration {
  const name = service.Service ?? '';
  const id = service.ID || name;
  if (id !== '' && name === '')
    throw refused('Must provide service name (Service.Service) when service ID is provided');
  if (isAnyAddress(service.Address ?? '')) throw refused('Invalid service address');
  const problem = portsProblem(service);
  if (problem !== undefined) throw refused(problem);
  return { ...service, ID: id, Service: name };
}

/** @throws ConsulError if the ID is not a UUID */
export function checkNodeId(id: string): void {
  const problem = uuidProblem(id);
  if (problem !== undefined) throw refused(`Bad node ID: ${problem}`);
}

function uuidProblem(id: string): string | undefined {
  if (id.length !== 36) return 'uuid string is wrong length';
  if (!/^.{8}-.{4}-.{4}-.{4}-.{12}$/.test(id)) return 'uuid is improperly formatted';
  const bad = /[^0-9a-fA-F]/u.exec(id.replaceAll('-', ''))?.[0];
  return bad === undefined ? undefined : `encoding/hex: invalid byte: ${runeText(bad)}`;
}

/** Go's %#U: `U+007A 'z'`. */
function runeText(character: string): string {
  const code = (character.codePointAt(0) ?? 0).toString(16).toUpperCase().padStart(4, '0');
  return `U+${code} '${character}'`;
}

interface ServiceNamesArgs {
  readonly nodeMeta: Readonly<Record<string, string>>;
  readonly filter?: string;
}

function serviceNames(
  tables: Tables,
  { nodeMeta, filter }: ServiceNamesArgs,
  canReadNode?: (node: string) => boolean,
): Steps<QueryResult<Record<string, string[]>>> {
  const compiled = filter ? compileFilter(ServiceNode, filter) : undefined;
  return listServices(
    tables,
    nodeMeta,
    compiled && ((rows, entryOf) => matchingItems(compiled, rows, entryOf)),
    canReadNode,
  );
}
