/** Registers a floating service as in 0.11.0: this agent validates it, and has the servers place it here. */

import { ANY_KEY } from '../../../shared/catalog/meta-keys.ts';
import type { ServiceDefinition } from '../../../shared/model/definitions.ts';
import type { FloatingPart } from '../../../shared/model/floating.ts';
import { prepareService } from '../../definitions/prepare.ts';
import { serviceIdOf } from '../../definitions/registration.ts';
import type { AgentCaller } from '../../http/agent-api.ts';
import { authorizeRegistration } from '../local/authorization.ts';
import type { Registry } from '../local/registry.ts';

export interface PlaceOptions {
  readonly replacesChecks: boolean;
  readonly cas?: number | undefined;
  /** The gateway cannot reach the service's agent. The service stays there. */
  readonly isRelayed?: boolean;
  /** The gateway that delivered the registration, and may deliver the first heartbeat. */
  readonly gateway?: string;
}

/** Rejects with a ConsulError. */
export type PlaceService = (
  caller: AgentCaller,
  definition: ServiceDefinition,
  options: PlaceOptions,
) => Promise<void>;

interface Parts {
  readonly registry: Registry;
  readonly nodeName: string;
  readonly reconciler: {
    register(
      parts: FloatingPart[],
      replacesChecks: boolean,
      caller: AgentCaller,
      conditions: { cas: number | undefined; stays: boolean },
    ): Promise<void>;
  };
  readonly health: {
    readonly isSupported: boolean;
    readonly waits: { registered(id: string, gateway: string): void };
  };
}

export function placingServices({ health, nodeName, reconciler, registry }: Parts): PlaceService {
  return async (caller, definition, { cas, gateway = '', isRelayed = false, replacesChecks }) => {
    // The leader decides about extended keys.
    const prepared = prepareService(definition, 'api', {
      ...registry.prepareContext(),
      admitsMetaKey: ANY_KEY,
    });
    const parts = prepared.map(({ checks, isSidecar, service, token }) => ({
      service,
      token,
      isSidecar,
      checks: [...checks],
    }));
    for (const { checks, service } of parts)
      authorizeRegistration(
        caller,
        nodeName,
        registry.state,
        [service],
        checks.map(({ check }) => check),
      );
    // A new service has no checks to replace, and the servers take that combination for the offer of an orphan.
    await reconciler.register(parts, replacesChecks && cas !== 0, caller, {
      cas,
      stays: isRelayed && health.isSupported,
    });
    health.waits.registered(serviceIdOf(definition), gateway);
  };
}
