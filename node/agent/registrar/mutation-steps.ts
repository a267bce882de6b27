/** The steps that all changes of an agent's services and checks share: limits, the catalog sync and the disk write. */

import { type AdmitsKey, ANY_KEY, keysHeldBy } from '../../../shared/catalog/meta-keys.ts';
import { ConsulError, messageOf } from '../../../shared/errors.ts';
import type { Service } from '../../../shared/model/catalog.ts';
import type { BuiltCheck } from '../../definitions/registration.ts';
import { sidecarIdOf } from '../../definitions/sidecar.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { requireInstanceFits } from '../../state/catalog/instance-size.ts';
import type { AntiEntropy } from '../anti-entropy/driver.ts';
import type { PlacementReconciler } from '../floating/placement-reconciler.ts';
import type { Registry } from '../local/registry.ts';
import type { LocalAgentOptions } from '../local/types.ts';

export interface RegistrarOptions
  extends Pick<
    LocalAgentOptions,
    'agentToken' | 'backend' | 'datacenter' | 'extendedMetaKeys' | 'log' | 'nodeName'
  > {
  readonly registry: Registry;
  readonly sync: Pick<AntiEntropy, 'pushed'>;
  readonly reconciler: PlacementReconciler;
}

export type Requester = Pick<AgentCaller, 'token' | 'address'>;

export function mutationSteps({ extendedMetaKeys, log, registry, sync }: RegistrarOptions) {
  return { isFloating, requireFits, admission, push, saved };

  function isFloating(serviceId: string): boolean {
    return registry.state.service(serviceId)?.floating !== undefined;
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
}
