/** Changes some fields of a service, and moves the checks that follow its address. */

import { ConsulError, unknownId } from '../../../shared/errors.ts';
import { movedCheck } from '../../../shared/instances/check-targets.ts';
import { unmanagedReason } from '../../../shared/instances/unmanaged.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { floatingInventory } from '../../rpc/endpoints.ts';
import { requireValidUpdate, updatedService } from '../../state/catalog/service-update.ts';
import { authorizeRegistration } from '../local/authorization.ts';
import { withFormerTokens } from '../local/edit-tokens.ts';
import { mutationSteps, type RegistrarOptions } from './mutation-steps.ts';
import type { LocalAgent } from './types.ts';

export function createServicePatcher(options: RegistrarOptions): LocalAgent['patchService'] {
  const { agentToken, backend, datacenter, nodeName, reconciler, registry, sync } = options;
  const { admission, isFloating, requireFits, saved } = mutationSteps(options);
  return patchService;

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
    const read = { datacenter, token: agentToken?.() ?? '', consistency: 'default' } as const;
    const { value } = await backend.read(floatingInventory, { node: nodeName }, read);
    const listed = value?.services.find(({ ID }) => ID === id);
    if (listed && registry.state.services().get(id) === known)
      registry.state.adoptTags(id, listed.Tags ?? []);
  }
}
