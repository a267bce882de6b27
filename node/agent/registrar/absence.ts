/** Drops the own services and checks that were removed or replaced while this agent was absent. */

import type { Logger } from '../../../shared/log.ts';
import { type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';
import type { Task } from '../../rpc/floating-messages.ts';
import { itemDigest } from '../../state/catalog/item-digest.ts';
import type { LocalState } from '../local/local-state.ts';

export interface AbsenceOptions {
  readonly log: Logger;
  readonly nodeId: string;
  readonly state: LocalState;
  /** Removes the item from memory at once, and resolves when its file is gone. */
  readonly remove: (kind: ItemKind, id: string) => Promise<void>;
  /** See `AntiEntropy.syncNow`. */
  readonly sync: () => Promise<boolean>;
}

/**
 * The servers decide about each item when a sync repeats it, so a registration that is newer than the removal is never dropped.
 */
export class Absence {
  readonly #options: AbsenceOptions;
  /** False once a file could not be removed. The servers then keep their record, and refuse the item again after a restart. */
  #isOnDisk = Promise.resolve(true);

  constructor(options: AbsenceOptions) {
    this.#options = options;
  }

  drop(kind: ItemKind, id: string): void {
    const { log, remove } = this.#options;
    log.info(`dropping a ${kind} that was deregistered while this agent was absent`, { [kind]: id });
    const before = this.#isOnDisk;
    this.#isOnDisk = remove(kind, id).then(
      () => before,
      () => false,
    );
  }

  /** Syncs. Never rejects. @returns whether none of the removed items can come back */
  async account({ nodeId, removed }: Task & { readonly kind: 'account' }): Promise<boolean> {
    const { state, sync } = this.#options;
    if (nodeId !== this.#options.nodeId || !(await sync()) || !(await this.#isOnDisk)) return false;
    const digests = new Set(removed);
    const remains = (kind: ItemKind, id: string): boolean =>
      state.isRepeated(kind, id) && digests.has(itemDigest(itemKey(kind, id)));
    return !(
      state
        .services()
        .keys()
        .some((id) => remains('service', id)) ||
      state
        .checks()
        .keys()
        .some((id) => remains('check', id))
    );
  }
}
