/**
 * The notes of heartbeats that change no status. Agents keep them out of the log for `check_update_interval`, but a
 * gateway's lists show them at once.
 */

import type { HealthCheck } from '../../../../shared/model/catalog.ts';
import type { RecentOutput } from '../../../rpc/virtual-agent-messages.ts';
import { compoundKey, nameKey } from '../../../state/collections/byte-text.ts';
import type { Tables } from '../../../state/tables.ts';

/** A note has up to 4 KiB by default. Beyond this number, the lists show the catalog's output for the oldest. */
const MAX_OUTPUTS = 4096;

/** Invariant: an output counts only while the catalog has the same record of its check as when it was noted. */
export class RecentOutputs {
  readonly #tables: () => Tables;
  readonly #outputs = new Map<string, { readonly listed: HealthCheck; readonly output: string }>();

  constructor(tables: () => Tables) {
    this.#tables = tables;
  }

  note(node: string, checkId: string, output: string): void {
    const key = compoundKey(nameKey(node), nameKey(checkId));
    const listed = this.#tables().checks.get(key);
    this.#outputs.delete(key);
    if (listed === undefined || listed.Output === output) return;
    this.#outputs.set(key, { listed, output });
    for (const oldest of this.#outputs.keys()) {
      if (this.#outputs.size <= MAX_OUTPUTS) break;
      this.#outputs.delete(oldest);
    }
  }

  list(): RecentOutput[] {
    const { checks } = this.#tables();
    for (const [key, { listed }] of this.#outputs) {
      const current = checks.get(key);
      const isSame =
        current?.CreateIndex === listed.CreateIndex &&
        current.Output === listed.Output &&
        current.Status === listed.Status;
      if (!isSame) this.#outputs.delete(key);
    }
    return [...this.#outputs.values()].map(({ listed, output }) => ({
      node: listed.Node,
      check: listed.CheckID,
      service: listed.ServiceName,
      output,
    }));
  }
}
