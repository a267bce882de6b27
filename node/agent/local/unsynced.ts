/**
 * Tracks the registrations that the servers have not acknowledged yet. These are newer than any deregistration that the
 * servers have recorded for this agent, so they are never dropped.
 */

import { type ItemKind, itemKey } from '../../../shared/model/final-removals.ts';

/** Its identity tells one registration of an ID from the next. */
export interface Unsynced {
  readonly kind: ItemKind;
  readonly id: string;
  /** The item's file says so too, so that it survives a restart. */
  isOnDisk: boolean;
}

export class UnsyncedItems {
  readonly #items = new Map<string, Unsynced>();

  get(kind: ItemKind, id: string): Unsynced | undefined {
    return this.#items.get(itemKey(kind, id));
  }

  add(kind: ItemKind, id: string, isOnDisk = false): void {
    this.#items.set(itemKey(kind, id), { kind, id, isOnDisk });
  }

  delete(kind: ItemKind, id: string): void {
    this.#items.delete(itemKey(kind, id));
  }
}
