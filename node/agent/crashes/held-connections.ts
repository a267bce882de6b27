/** Keeps a connection open to each instance that asks for it in its Meta, so that a crash closes that connection. */

import { isDeepStrictEqual } from 'node:util';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { CRASH_DETECTION_META } from '../../../shared/model/floating.ts';
import { checkKind } from '../checks/kinds.ts';
import type { Registry } from '../local/registry.ts';
import type { CrashDetector } from './crash-detector.ts';

interface Held {
  readonly definition: CheckDefinition;
  readonly stop: (() => void) | undefined;
}

export class HeldConnections {
  readonly #registry: () => Registry;
  readonly #crashes: CrashDetector;
  readonly #held = new Map<string, Held>();

  constructor(registry: () => Registry, crashes: CrashDetector) {
    this.#registry = registry;
    this.#crashes = crashes;
  }

  /** Call when the service or one of its checks has been changed or removed. */
  serviceChanged(serviceId: string): void {
    const definition = this.#wantedBy(serviceId);
    const held = this.#held.get(serviceId);
    if (isDeepStrictEqual(held?.definition, definition)) return;
    held?.stop?.();
    this.#held.delete(serviceId);
    if (definition === undefined) return;
    const stop = this.#registry().runner.holdConnection(definition, {
      opened: () => this.#crashes.connected(serviceId),
      closed: () => this.#crashes.suspect(serviceId),
      missed: () => this.#crashes.probe(serviceId),
    });
    this.#held.set(serviceId, { definition, stop });
  }

  stop(): void {
    for (const { stop } of this.#held.values()) stop?.();
    this.#held.clear();
  }

  #wantedBy(serviceId: string): CheckDefinition | undefined {
    const { state } = this.#registry();
    if (state.service(serviceId)?.service.Meta?.[CRASH_DETECTION_META] !== 'true') return undefined;
    return state
      .checkIdsOf(serviceId)
      .flatMap((id) => state.check(id)?.definition ?? [])
      .find((definition) => checkKind(definition) === 'http' || checkKind(definition) === 'grpc');
  }
}
