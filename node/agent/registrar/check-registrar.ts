/** Registers and removes single checks, including those of maintenance mode. */

import { unknownId } from '../../../shared/errors.ts';
import type { HealthCheck } from '../../../shared/model/catalog.ts';
import type { CheckDefinition, DefinitionSource } from '../../../shared/model/definitions.ts';
import { prepareCheck } from '../../definitions/prepare.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { authorizeRegistration } from '../local/authorization.ts';
import { mutationSteps, type RegistrarOptions, type Requester } from './mutation-steps.ts';
import type { LocalAgent } from './types.ts';

export interface CheckRegistrar extends Pick<LocalAgent, 'registerCheck' | 'deregisterCheck'> {
  /** @param forMs the duration of maintenance with an end */
  addMaintenance(caller: AgentCaller, check: HealthCheck, forMs?: number): Promise<void>;
  /** Removes a check on the agent's own behalf. */
  removeCheck(checkId: string): Promise<void>;
}

export function createCheckRegistrar(given: RegistrarOptions): CheckRegistrar {
  const { nodeName, reconciler, registry } = given;
  const { isFloating, push, requireFits, saved } = mutationSteps(given);
  return {
    registerCheck,
    deregisterCheck,
    addMaintenance,
    removeCheck: (checkId) => deregisterCheck({ token: '' }, checkId),
  };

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
    if (built.check.Type === 'ttl') registry.state.recentCallers.add(id, caller.address);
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
}
