/** Registers and removes services: the agent's own in its registry, floating ones through the servers. */

import { unknownId } from '../../../shared/errors.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import { serviceMaintenanceId } from '../../definitions/maintenance.ts';
import { prepareService } from '../../definitions/prepare.ts';
import { serviceIdOf } from '../../definitions/registration.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { isDenied } from '../anti-entropy/messages.ts';
import { authorizeRegistration } from '../local/authorization.ts';
import { withFormerTokens } from '../local/edit-tokens.ts';
import { ownDefinition, requireVersion } from '../local/own-definition.ts';
import { type CheckRegistrar, createCheckRegistrar } from './check-registrar.ts';
import { mutationSteps, type RegistrarOptions, type Requester } from './mutation-steps.ts';
import { createServicePatcher } from './service-patcher.ts';
import type { DeregisterServiceOptions, LocalAgent, RegisterServiceOptions } from './types.ts';

export interface Registrar
  extends CheckRegistrar,
    Pick<LocalAgent, 'isFloating' | 'registerService' | 'patchService' | 'deregisterService'> {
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
export function createRegistrar(given: RegistrarOptions): Registrar {
  const { nodeName, reconciler, registry } = given;
  const { admission, isFloating, push, requireFits, saved } = mutationSteps(given);
  return {
    ...createCheckRegistrar(given),
    isFloating,
    registerService,
    patchService: createServicePatcher(given),
    deregisterService,
    removeService: (serviceId) => removeService(serviceId, { token: '' }),
    reapService,
  };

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
        if (check.Type === 'ttl') registry.state.recentCallers.add(check.CheckID, caller.address);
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

  /** Passes the generation, because a service that has since moved may be healthy on its new agent. */
  async function reapService(serviceId: string): Promise<void> {
    const record = registry.state.service(serviceId);
    if (record?.floating !== undefined)
      return reconciler.reap(serviceId, record.floating.generation, record.token);
    registry.state.reaped.set(serviceId, true);
    await removeService(serviceId, { token: '' });
  }
}
