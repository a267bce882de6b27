/** Registers and removes services and checks: the agent's own in its registry, floating ones through the servers. */

import { type AdmitsKey, ANY_KEY, keysHeldBy } from '../../../shared/catalog/meta-keys.ts';
import { ConsulError, messageOf, unknownId } from '../../../shared/errors.ts';
import { movedCheck } from '../../../shared/instances/check-targets.ts';
import { unmanagedReason } from '../../../shared/instances/unmanaged.ts';
import type { HealthCheck, Service } from '../../../shared/model/catalog.ts';
import type {
  CheckDefinition,
  DefinitionSource,
  ServiceDefinition,
} from '../../../shared/model/definitions.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import { serviceMaintenanceId } from '../../definitions/maintenance.ts';
import { prepareCheck, prepareService } from '../../definitions/prepare.ts';
import { type BuiltCheck, serviceIdOf } from '../../definitions/registration.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { floatingInventory } from '../../rpc/endpoints.ts';
import { requireInstanceFits } from '../../state/catalog/instance-size.ts';
import { requireValidUpdate, updatedService } from '../../state/catalog/service-update.ts';
import type { AntiEntropy } from '../anti-entropy/driver.ts';
import { isDenied } from '../anti-entropy/messages.ts';
import type { PlacementReconciler } from '../floating/placement-reconciler.ts';
import { authorizeRegistration } from '../local/authorization.ts';
import { withFormerTokens } from '../local/edit-tokens.ts';
import { ownDefinition, requireVersion } from '../local/own-definition.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';
import type { DeregisterServiceOptions, LocalAgent, RegisterServiceOptions } from './types.ts';

export interface RegistrarOptions
  extends Pick<
    LocalAgentOptions,
    'agentToken' | 'backend' | 'datacenter' | 'extendedMetaKeys' | 'log' | 'nodeName'
  > {
  readonly registry: Registry;
  readonly sync: Pick<AntiEntropy, 'pushed'>;
  readonly reconciler: PlacementReconciler;
}

type Requester = Pick<AgentCaller, 'token' | 'address'>;

export interface Registrar
  extends Pick<
    LocalAgent,
    | 'isFloating'
    | 'registerService'
    | 'patchService'
    | 'deregisterService'
    | 'registerCheck'
    | 'deregisterCheck'
  > {
  /** @param forMs the duration of maintenance with an end */
  addMaintenance(caller: AgentCaller, check: HealthCheck, forMs?: number): Promise<void>;
  /** Removes a check on the agent's own behalf. */
  removeCheck(checkId: string): Promise<void>;
  /** Removes one of the agent's own services on its own behalf. */
  removeService(serviceId: string): Promise<void>;
  /** Removes a service that has been critical for too long. */
  reapService(serviceId: string): Promise<void>;
}

/**
 * Invariant: a mutation is validated, applied in memory and passed to the check runner and anti-entropy in
 * one event loop turn, so it is never partially visible. The disk write and the catalog sync follow, and the
 * caller awaits both.
 */
export function createRegistrar({
  agentToken,
  backend,
  datacenter,
  extendedMetaKeys,
  log,
  nodeName,
  registry,
  sync,
  reconciler,
}: RegistrarOptions): Registrar {
  return {
    isFloating,
    registerService,
    patchService,
    deregisterService,
    registerCheck,
    deregisterCheck,
    addMaintenance,
    removeCheck: (checkId) => deregisterCheck({ token: '' }, checkId),
    removeService: (serviceId) => removeService(serviceId, { token: '' }),
    reapService,
  };

  function isFloating(serviceId: string): boolean {
    return registry.state.service(serviceId)?.floating !== undefined;
  }

  async function registerService(
    caller: AgentCaller,
    definition: ServiceDefinition,
    options: RegisterServiceOptions,
  ): Promise<void> {
    const mainId = serviceIdOf(definition);
    const { cas } = options;
    const placement = registry.state.service(mainId)?.floating;
    const context = { ...registry.prepareContext(), admitsMetaKey: admission(mainId) };
    const prepared = prepareService(definition, options.source, context);
    for (const { checks, isSidecar, service } of prepared)
      authorizeRegistration(
        (isSidecar && options.sidecarCaller) || caller,
        nodeName,
        registry.state,
        [service],
        checks.map(({ check }) => check),
      );
    // A file must not keep the agent from starting. The servers refuse its service, which is logged.
    for (const { checks, service } of options.source === 'file' ? [] : prepared)
      requireFits(service, checks, options.replaceExistingChecks);
    if (cas !== undefined) requireVersion(ownDefinition(registry.state, nodeName, mainId), cas);
    // A direct registration converts a floating service to a local one. The release may remove its checks from the agent.
    const maintenance = placement && registry.state.check(serviceMaintenanceId(mainId));
    if (placement !== undefined) await reconciler.release(placement.id, caller);
    const isNew = registry.state.service(mainId) === undefined;
    const unwanted = new Set(options.replaceExistingChecks ? registry.state.checkIdsOf(mainId) : []);
    if (cas !== undefined) unwanted.delete(serviceMaintenanceId(mainId));
    const serviceIds: string[] = [];
    const checkIds: string[] = [];
    const saves: Promise<void>[] = [];
    for (const part of options.isEdit === true ? withFormerTokens(registry.state, prepared) : prepared) {
      registry.applyService(part, options.source, undefined);
      registry.state.unsynced.add('service', part.service.ID);
      serviceIds.push(part.service.ID);
      saves.push(...registry.saveService(part));
      for (const { check } of part.checks) {
        registry.state.unsynced.add('check', check.CheckID);
        checkIds.push(check.CheckID);
        unwanted.delete(check.CheckID);
      }
    }
    if (maintenance !== undefined && (cas !== undefined || !options.replaceExistingChecks)) {
      registry.setCheck({ ...maintenance, token: caller.token });
      checkIds.push(maintenance.check.CheckID);
      saves.push(...registry.saveChecks([maintenance.check.CheckID]));
    }
    for (const id of unwanted) saves.push(...registry.removeCheck(id, caller.token));
    const pushed = push(caller, serviceIds, [...checkIds, ...unwanted]);
    await saved(saves, () => {
      for (const { service } of prepared)
        if (isNew && registry.state.services().get(service.ID) === service)
          registry.forgetService(service.ID);
    });
    await pushed;
    // A conditional registration replaces the whole definition, which includes the sidecar.
    const sidecarId = sidecarIdOf(mainId);
    if (cas !== undefined && prepared.length === 1 && registry.state.service(sidecarId)?.isSidecar)
      await removeService(sidecarId, caller);
  }

  /** @throws ConsulError 400 if the servers would refuse the resulting instance */
  function requireFits(service: Service, checks: readonly BuiltCheck[], replacesChecks = false): void {
    const { state } = registry;
    const known = state.services().get(service.ID);
    const before = known && {
      service: known,
      checks: state.checkIdsOf(known.ID).flatMap((id) => state.checks().get(id) ?? []),
    };
    requireInstanceFits(before, { service, checks: checks.map(({ check }) => check) }, replacesChecks);
  }

  /** A service keeps the extended keys that it has. */
  function admission(id: string): AdmitsKey {
    const services = registry.state.services();
    return extendedMetaKeys
      ? ANY_KEY
      : keysHeldBy(services.get(id)?.Meta, services.get(sidecarIdOf(id))?.Meta);
  }

  /** Only moved checks restart, so that a patch renews no TTL. */
  async function patchService(caller: AgentCaller, update: ServiceUpdate): Promise<void> {
    const { state } = registry;
    const { id } = update;
    if (state.services().get(id)?.EnableTagOverride && !isFloating(id)) await adoptCatalogTags(id);
    const before = state.service(id);
    if (before === undefined || before.floating !== undefined) {
      if (await reconciler.patch(update, caller)) return;
      throw unknownId('service', id);
    }
    authorizeRegistration(caller, nodeName, state, [before.service], []);
    const Definition = { ID: id, Name: before.service.Service, Meta: before.service.Meta ?? {} };
    const reason = unmanagedReason({ Source: before.source, Node: nodeName, Definition });
    if (reason !== undefined)
      throw new ConsulError('conflict', 409, `The service cannot be patched. ${reason}`);
    requireValidUpdate(
      before.service,
      update,
      state.service(sidecarIdOf(id))?.isSidecar === true,
      admission(id),
    );
    const service = updatedService(before.service, update);
    requireFits(service, []);
    requireMovableChecks(before.service, service);
    const edited = { service, token: caller.token, isSidecar: before.isSidecar, checks: [] };
    for (const part of withFormerTokens(state, [edited])) registry.applyService(part, 'api', undefined);
    const moved = moveChecks(before.service, service);
    // Its checks keep their status, and their next results are not the caller's doing.
    state.callers.set('service', [id], caller.address);
    const pushed = sync.pushed([id], state.checkIdsOf(id));
    await saved([...registry.saveService(edited), ...registry.saveChecks(moved)]);
    await pushed;
  }

  /** @throws ConsulError 409 */
  function requireMovableChecks(from: Service, to: Service): void {
    for (const checkId of registry.state.checkIdsOf(to.ID)) {
      const { definition, source } = registry.state.check(checkId) ?? {};
      if (source !== 'file' || definition === undefined || !movedCheck(definition, from, to)) continue;
      const text = `Check ${JSON.stringify(checkId)} cannot move with the service, because a configuration file of agent ${nodeName} defines it. Change it there, reload the agent, and patch the service again.`;
      throw new ConsulError('conflict', 409, text);
    }
  }

  /** The checks keep their status and token. @returns the IDs of those that moved */
  function moveChecks(from: Service, to: Service): string[] {
    return registry.state.checkIdsOf(to.ID).flatMap((checkId) => {
      const record = registry.state.check(checkId);
      const definition = record?.definition && movedCheck(record.definition, from, to);
      if (record === undefined || definition === undefined) return [];
      registry.setCheck({ ...record, definition, criticalSinceMs: undefined });
      return checkId;
    });
  }

  /** Anti-entropy adopts overridden tags only at a full sync, and a patch must not revert newer ones. */
  async function adoptCatalogTags(id: string): Promise<void> {
    const known = registry.state.services().get(id);
    await sync.pushed([id], []);
    const options = { datacenter, token: agentToken?.() ?? '', consistency: 'default' } as const;
    const { value } = await backend.read(floatingInventory, { node: nodeName }, options);
    const listed = value?.services.find(({ ID }) => ID === id);
    if (listed && registry.state.services().get(id) === known)
      registry.state.adoptTags(id, listed.Tags ?? []);
  }

  async function deregisterService(
    caller: AgentCaller,
    serviceId: string,
    options?: DeregisterServiceOptions,
  ): Promise<void> {
    const { state } = registry;
    const isPlacedHere = isFloating(serviceId);
    const isOwn = !isPlacedHere && state.service(serviceId) !== undefined;
    if (options?.cas !== undefined) {
      if (!isOwn) return reconciler.deregisterGeneration(serviceId, options.cas, caller);
      requireVersion(ownDefinition(registry.state, nodeName, serviceId), options.cas);
    } else if (isPlacedHere || options?.isFloating === true) {
      try {
        const wasFloating = await reconciler.deregister(serviceId, caller);
        if (isPlacedHere || (wasFloating && !isOwn)) return;
      } catch (error) {
        // Another team's floating service with the same ID must not block the removal of this agent's own.
        if (!isOwn || !isDenied(error)) throw error;
      }
    }
    await removeService(serviceId, caller);
  }

  async function removeService(serviceId: string, caller: Requester): Promise<void> {
    const { state } = registry;
    if (state.service(serviceId) === undefined) throw unknownId('service', serviceId);
    const sidecarId = sidecarIdOf(serviceId);
    const hasSidecar = state.service(sidecarId)?.isSidecar === true;
    const ids = hasSidecar ? [serviceId, sidecarId] : [serviceId];
    const removals = ids.flatMap((id) => registry.removeService(id, caller.token));
    const pushed = push(caller, ids, []);
    await saved(removals);
    await pushed;
  }

  async function registerCheck(
    caller: AgentCaller,
    definition: CheckDefinition,
    options: { readonly source: DefinitionSource } = { source: 'api' },
  ): Promise<void> {
    const built = prepareCheck(definition, options.source, registry.prepareContext());
    authorizeRegistration(caller, nodeName, registry.state, [], [built.check]);
    const { CheckID: id } = built.check;
    const service = registry.state.services().get(built.check.ServiceID);
    if (service !== undefined && options.source !== 'file') requireFits(service, [built]);
    if (isFloating(built.check.ServiceID)) {
      // Below protocol level 6, servers store the status that they are sent.
      const { Status, Output } = registry.state.check(id)?.check ?? built.check;
      const set = [{ check: { ...built.check, Status, Output }, definition: built.definition }];
      return reconciler.changeChecks(built.check.ServiceID, { set }, caller);
    }
    const isNew = registry.state.check(id) === undefined;
    registry.applyCheck(built, options.source, undefined);
    registry.state.unsynced.add('check', id);
    const pushed = push(caller, [], [id]);
    await saved(registry.saveChecks([id]), () => {
      if (isNew && registry.state.check(id)?.definition === built.definition) registry.forgetCheck(id);
    });
    await pushed;
  }

  async function deregisterCheck(caller: Requester, checkId: string): Promise<void> {
    if (registry.state.check(checkId) === undefined) throw unknownId('check', checkId);
    const service = registry.state.serviceOfCheck(checkId);
    if (service?.floating !== undefined)
      return reconciler.changeChecks(service.service.ID, { remove: [checkId] }, caller);
    const removals = registry.removeCheck(checkId, caller.token);
    const pushed = push(caller, [], [checkId]);
    await saved(removals);
    await pushed;
  }

  async function addMaintenance(caller: AgentCaller, check: HealthCheck, forMs?: number): Promise<void> {
    const { CheckID: id } = check;
    if (isFloating(check.ServiceID)) {
      const change = { set: [{ check, definition: null }], ...(forMs && { maintenanceMs: forMs }) };
      return reconciler.changeChecks(check.ServiceID, change, caller);
    }
    const before = registry.state.check(id);
    const record = {
      check,
      definition: undefined,
      token: caller.token,
      source: 'api',
      criticalSinceMs: undefined,
    } as const;
    registry.setCheck(record);
    registry.state.unsynced.add('check', id);
    const pushed = push(caller, [], [id]);
    await saved(registry.saveChecks([id]), () => {
      if (before === undefined) registry.forgetCheck(id);
      else if (registry.state.check(id) === record) registry.setCheck(before);
    });
    await pushed;
  }

  /** Resolves when the items that the caller has just changed have been sent to the servers. */
  function push(
    { address }: Requester,
    serviceIds: readonly string[],
    checkIds: readonly string[],
  ): Promise<void> {
    registry.state.callers.set('service', serviceIds, address);
    registry.state.callers.set('check', checkIds, address);
    return sync.pushed(serviceIds, checkIds);
  }

  /** @throws ConsulError 500 if a write failed, after calling `undo` */
  async function saved(saves: readonly Promise<void>[], undo: () => void = () => {}): Promise<void> {
    const failed = (await Promise.allSettled(saves)).find((save) => save.status === 'rejected');
    if (failed === undefined) return;
    undo();
    const text = `failed to persist definition: ${messageOf(failed.reason)}`;
    log.error('failed to persist definition', { error: messageOf(failed.reason) });
    throw new ConsulError('internal', 500, text, { cause: failed.reason });
  }

  /** Passes the generation, because a service that has since moved may be healthy on its new agent. */
  async function reapService(serviceId: string): Promise<void> {
    const record = registry.state.service(serviceId);
    if (record?.floating !== undefined)
      return reconciler.reap(serviceId, record.floating.generation, record.token);
    registry.state.reaped.set(serviceId, true);
    await removeService(serviceId, { token: '' });
  }
}
