/** Validates and authorizes a change to a floating service as an agent would, and turns it into the write to log. */

import { ANY_KEY } from '../../../shared/catalog/meta-keys.ts';
import { invalidPort, isPortInRange } from '../../../shared/catalog/service-ports.ts';
import { serviceModified } from '../../../shared/errors.ts';
import { isScript } from '../../../shared/instances/check-kinds.ts';
import {
  checkMistakes,
  mayReferToMachine,
  mistakesOf,
  patchWarnings,
} from '../../../shared/instances/mistakes.ts';
import {
  admittedCheck,
  movesInstance,
  requireChecksToFollow,
  withBoundChecks,
} from '../../../shared/instances/right-machine.ts';
import { storedDefinition } from '../../../shared/instances/stored-definition.ts';
import type { RegisterRequest, Service } from '../../../shared/model/catalog.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import type {
  FloatingCheckChange,
  FloatingPart,
  FloatingRegistration,
} from '../../../shared/model/floating.ts';
import { maintenanceEndOf, STAYS_WITHOUT_END } from '../../../shared/model/timed-maintenance.ts';
import { maintenanceCheck, serviceMaintenanceId } from '../../definitions/maintenance.ts';
import { type PrepareContext, prepareCheck, prepareService } from '../../definitions/prepare.ts';
import { serviceIdOf } from '../../definitions/registration.ts';
import type { GossipMember } from '../../gossip/types.ts';
import type { WriteEndpoint } from '../../rpc/endpoint.ts';
import { floatingChecks, floatingDeregister, floatingPatch, floatingRegister } from '../../rpc/endpoints.ts';
import { SCRIPTS_TAG } from '../../rpc/server-members.ts';
import type { InstanceChange, VirtualWrite } from '../../rpc/virtual-agent-messages.ts';
import { currentParts } from '../../state/catalog/floating-records.ts';
import { keysUnder, nameKey } from '../../state/collections/byte-text.ts';
import type { FloatingRecord, Origin } from '../../state/records.ts';
import type { Tables } from '../../state/tables.ts';
import { admitPatch, admittedCheckChange, admittedRegistration } from '../floating-admission.ts';
import type { HandlerContext } from '../handlers.ts';
import { floatingAdmission } from '../meta-key-admission.ts';
import type { Agents } from './agents.ts';
import type { FloatingWrite } from './command.ts';
import { loggedRegistration } from './logged-registration.ts';
import type { Copy } from './question.ts';

export interface WriteSources {
  readonly tables: Tables;
  readonly agents: Agents;
  readonly context: HandlerContext;
  readonly sidecarPorts: PrepareContext['sidecarPorts'];
  /** Applies the permissions of the endpoint through which an agent would make the write. @throws ConsulError 403 */
  authorize<Args>(endpoint: WriteEndpoint<Args, unknown>, args: Args): void;
  /** The agent for a service that has none, or whose agent has failed. @throws ConsulError if there is none */
  chooseHost(parts: readonly FloatingPart[]): GossipMember;
}

/** `write` is undefined if the service is already as the caller wants it. */
export interface Prepared {
  readonly write: FloatingWrite | undefined;
  readonly warnings: readonly string[];
}

type Change<Kind> = Extract<InstanceChange, { kind: Kind }>;

/** @throws ConsulError */
export function prepareRegistration(
  sources: WriteSources,
  request: VirtualWrite,
  change: Change<'register'>,
  origin: Omit<Origin, 'index'> | undefined,
): Prepared {
  const { agents, context, tables } = sources;
  const { cas, definition, isRestored } = change;
  const id = serviceIdOf(definition);
  const record = tables.floating.get(nameKey(id));
  const former = record?.parts[0]?.service;
  if (!isPortInRange(definition.Port) && definition.Port !== former?.Port && !isRestored)
    throw invalidPort(definition.Port);
  const bound = mayReferToMachine(definition) ? withBoundChecks(definition, agents.machines()) : definition;
  const admitsMetaKey = floatingAdmission(context, tables, { id, isCas: cas !== undefined });
  const partsAt = (host: GossipMember | undefined): FloatingPart[] =>
    prepareService(bound, 'api', { ...preparationAt(sources, host, definition), admitsMetaKey }).map(
      ({ checks, isSidecar, service, token }) => ({ service, token, isSidecar, checks: [...checks] }),
    );
  const anywhere = partsAt(undefined);
  const host = sources.chooseHost(anywhere);
  const dependsOnHost = anywhere.some(
    ({ checks, isSidecar }) => isSidecar || checks.some((each) => isScript(each.definition ?? {})),
  );
  const wanted: FloatingRegistration = {
    node: nodeEntryOf(host, context.datacenter),
    parts: dependsOnHost ? partsAt(host) : anywhere,
    // A new service has no checks to replace, and that combination is the offer of an orphan.
    replaceChecks: change.replacesChecks && cas !== 0,
    ...(cas !== undefined && { cas: { generation: cas } }),
    ...(!request.selection.isDirect && { stays: true }),
  };
  sources.authorize(floatingRegister, wanted);
  const registration = loggedRegistration(admittedRegistration(wanted, context, tables));
  if (cas !== undefined && cas !== (record?.generation ?? 0)) throw serviceModified();
  // A caller that sends `cas` has read the instance that it replaces.
  const warnings = mistakesOf(definition, cas === undefined ? former?.Address : undefined).map(
    ({ Text }) => Text,
  );
  return {
    write: { kind: 'register', registration, gateway: request.gateway, ...(origin && { origin }) },
    warnings,
  };
}

/** For a floating service that exists. @throws ConsulError */
export function prepareChange(
  sources: WriteSources,
  change: Exclude<InstanceChange, Change<'register'>>,
  copy: Copy,
): Prepared {
  const { agents, context, tables } = sources;
  const { ID: id, Address } = copy.instance;
  const record = tables.floatingByService.get(nameKey(id));
  const part = record?.parts.find(({ service }) => service.ID === id);
  if (record === undefined || part === undefined) throw new Error('a floating copy without its placement');
  const changingChecks = (
    fields: Partial<FloatingCheckChange>,
    warnings: readonly string[] = [],
  ): Prepared => {
    const wanted = { id, node: record.node, set: [], remove: [], ...fields };
    sources.authorize(floatingChecks, wanted);
    return { write: { kind: 'checks', wanted: admittedCheckChange(wanted, tables) }, warnings };
  };
  switch (change.kind) {
    case 'patch': {
      const { update } = change;
      sources.authorize(floatingPatch, update);
      if (movesInstance(update.patch) && record.id === id)
        requireChecksToFollow(
          definitionOf(tables, record),
          update.patch,
          agents.get(record.node)?.address ?? '',
          agents.machines(),
        );
      admitPatch(update, context, tables);
      return { write: { kind: 'patch', update }, warnings: patchWarnings(update.patch) };
    }
    case 'deregister': {
      if (change.cas !== undefined && change.cas !== record.generation) throw serviceModified();
      // Without a generation, the assigned agent's token is no substitute for the service's.
      sources.authorize(floatingDeregister, { id, generation: 0, release: false });
      return {
        write: { kind: 'deregister', request: { id, generation: change.cas ?? 0, release: false } },
        warnings: [],
      };
    }
    case 'add-check': {
      const admitted = admittedCheck(change.check, Address, definitionOf(tables, record), agents.machines());
      const preparation = {
        ...preparationAt(sources, agents.get(record.node)),
        services: new Map([[id, part.service]]),
      };
      return changingChecks(
        { set: [prepareCheck(admitted, 'api', preparation)] },
        checkMistakes(change.check),
      );
    }
    case 'remove-check':
      return changingChecks({ remove: [change.id] });
    case 'maintenance': {
      const { enable, forMs, reason } = change;
      const key = nameKey(serviceMaintenanceId(id));
      const before = part.checks.find(({ check }) => nameKey(check.CheckID) === key);
      if (!enable)
        return before
          ? changingChecks({ remove: [before.check.CheckID] })
          : { write: undefined, warnings: [] };
      // Maintenance without an end stays as it is.
      if (
        before !== undefined &&
        (before.definition !== null || maintenanceEndOf(before.check) === undefined)
      )
        return { write: undefined, warnings: forMs === undefined ? [] : [STAYS_WITHOUT_END] };
      const check = maintenanceCheck(record.node, part.service, reason || (before?.check.Notes ?? ''));
      return changingChecks({ set: [{ check, definition: null }], ...(forMs && { maintenanceMs: forMs }) });
    }
  }
}

export function definitionOf(tables: Tables, record: FloatingRecord): ServiceDefinition {
  const [main, sidecar] = currentParts(tables, record);
  if (main === undefined) throw new Error('a placement without a service');
  return storedDefinition(main, sidecar);
}

/** What the agent would validate against, as far as it gossips that. Without an agent, everything is allowed. */
export function preparationAt(
  { sidecarPorts, tables }: WriteSources,
  host: GossipMember | undefined,
  definition?: ServiceDefinition,
): PrepareContext {
  const runsScripts = host === undefined || SCRIPTS_TAG in host.tags;
  const needsPort = host !== undefined && definition?.Connect?.SidecarService !== undefined;
  const neighbours = needsPort ? tables.instances.values(keysUnder(nameKey(host.name))) : [];
  return {
    nodeName: host?.name ?? '',
    enableScriptChecks: runsScripts,
    enableLocalScriptChecks: runsScripts,
    admitsMetaKey: ANY_KEY,
    sidecarPorts,
    services: new Map<string, Service>(neighbours.map(({ service }) => [service.ID, service])),
  };
}

/** The node enters the catalog with the service, if the leader has not added it yet. */
function nodeEntryOf({ address, name, tags }: GossipMember, Datacenter: string): RegisterRequest {
  const empty = { TaggedAddresses: null, NodeMeta: null, Service: null, Check: null, Checks: null };
  return { ...empty, Datacenter, ID: tags.id ?? '', Node: name, Address: address, SkipNodeUpdate: true };
}
