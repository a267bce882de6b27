/** Keeps a connection open to each instance that asks for it in its Meta, so that a crash closes that connection. */

import { isDeepStrictEqual } from 'node:util';
import { checkKind } from '../../../shared/instances/check-kinds.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { CRASH_DETECTION_META } from '../../../shared/model/floating.ts';
import { HeldConnection } from '../checks/held-connection.ts';
import type { CrashDetector, CrashDetectorOptions } from './crash-detector.ts';

type Options = Pick<CrashDetectorOptions, 'env' | 'log' | 'registry'>;

interface Held {
  readonly definition: CheckDefinition;
  readonly connection: HeldConnection;
}

export class HeldConnections {
  readonly #options: Options;
  readonly #crashes: CrashDetector;
  readonly #held = new Map<string, Held>();

  constructor(options: Options, crashes: CrashDetector) {
    this.#options = options;
    this.#crashes = crashes;
  }

  /** Call when the service or one of its checks has been changed or removed. */
  serviceChanged(serviceId: string): void {
    const definition = this.#wantedBy(serviceId);
    const held = this.#held.get(serviceId);
    if (isDeepStrictEqual(held?.definition, definition)) return;
    held?.connection.stop();
    this.#held.delete(serviceId);
    const { env, log, registry } = this.#options;
    const connect = definition && registry().runner.createConnection(definition);
    if (definition === undefined || connect === undefined) return;
    const connection = new HeldConnection(definition, connect, env.clock, {
      opened: () => this.#crashes.connected(serviceId),
      lost: () => this.#crashes.suspect(serviceId),
      missed: () => this.#crashes.probe(serviceId),
      abandoned: () =>
        log.warn('service handles one connection at a time, so none is held for crash detection', {
          service: serviceId,
        }),
    });
    this.#held.set(serviceId, { definition, connection });
  }

  /** A restarted instance is watched again as soon as it is back. */
  statusChanged(serviceId: string, checkId: string): void {
    if (this.#options.registry().state.check(checkId)?.check.Status === 'passing')
      this.#held.get(serviceId)?.connection.retry();
  }

  stop(): void {
    for (const { connection } of this.#held.values()) connection.stop();
    this.#held.clear();
  }

  #wantedBy(serviceId: string): CheckDefinition | undefined {
    const { state } = this.#options.registry();
    if (state.service(serviceId)?.service.Meta?.[CRASH_DETECTION_META] !== 'true') return undefined;
    return state
      .checkIdsOf(serviceId)
      .flatMap((id) => state.check(id)?.definition ?? [])
      .find((definition) => checkKind(definition) === 'http' || checkKind(definition) === 'grpc');
  }
}
