/** Runs the probes that the leader asks for: second opinions for other agents, and trials before a move. */

import { messageOf } from '../../../shared/errors.ts';
import { isScript } from '../../../shared/instances/check-kinds.ts';
import { upgradedCheck } from '../../../shared/instances/stored-definition.ts';
import type { CheckDefinition } from '../../../shared/model/definitions.ts';
import { clipped, type TaskResult } from '../../rpc/floating-messages.ts';
import { isProbed } from '../checks/kinds.ts';
import { type CheckProbe, critical } from '../checks/types.ts';

/** Concurrent probes. Those that delay the publication of a failure may use more. */
const MAX_PROBES = 160;
const MAX_URGENT_PROBES = 640;

export class Witness {
  readonly #createProbe: (definition: CheckDefinition) => CheckProbe;
  readonly #runsScripts: boolean;
  readonly #probes = new Set<AbortController>();

  constructor(createProbe: (definition: CheckDefinition) => CheckProbe, runsScripts: boolean) {
    this.#createProbe = createProbe;
    this.#runsScripts = runsScripts;
  }

  /** Resolves with undefined if this agent cannot run the check now. Never rejects. */
  async probe(stored: CheckDefinition | null, isUrgent: boolean): Promise<TaskResult | undefined> {
    const definition = upgradedCheck(stored ?? {});
    if (!isProbed(definition) || (isScript(definition) && !this.#runsScripts)) return undefined;
    if (this.#probes.size >= (isUrgent ? MAX_URGENT_PROBES : MAX_PROBES)) return undefined;
    const controller = new AbortController();
    this.#probes.add(controller);
    try {
      const result = await this.#createProbe(definition)(controller.signal);
      return { ...clipped(result), isRefused: result.isRefused ?? false };
    } catch (error) {
      return critical(messageOf(error));
    } finally {
      this.#probes.delete(controller);
    }
  }

  stop(): void {
    for (const probe of this.#probes) probe.abort();
  }
}
