/** The log entry of a request to the virtual agent. It holds what the leader has decided, not the question. */

import { SERVICE_MODIFIED } from '../../../shared/errors.ts';
import type { ItemKind } from '../../../shared/model/final-removals.ts';
import type { FloatingCheckChange, FloatingDeregistration } from '../../../shared/model/floating.ts';
import type { ServiceUpdate } from '../../../shared/model/service-patch.ts';
import type { Steps } from '../../lib/steps.ts';
import type { VirtualOutcome } from '../../rpc/virtual-agent-messages.ts';
import { deregister, isBulkRemoval } from '../../state/catalog/catalog-writes.ts';
import { placedHere } from '../../state/catalog/floating-records.ts';
import { type Change, Refusal } from '../../state/change.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import {
  changeFloatingChecks,
  deregisterFloating,
  patchFloating,
  placeFloating,
  shareId,
} from '../../state/floating/floating.ts';
import type { Origin } from '../../state/records.ts';
import { logCommand } from '../commands/commands.ts';
import { type LoggedRegistration, restoredRegistration } from './logged-registration.ts';

export type FloatingWrite =
  | {
      readonly kind: 'register';
      readonly registration: LoggedRegistration;
      readonly gateway: string;
      readonly origin?: Omit<Origin, 'index'>;
    }
  | { readonly kind: 'patch'; readonly update: ServiceUpdate }
  | { readonly kind: 'checks'; readonly wanted: FloatingCheckChange }
  | { readonly kind: 'deregister'; readonly request: FloatingDeregistration };

/** A copy that leaves the catalog. If that is final, its agent drops it too. */
export interface Drop {
  readonly node: string;
  readonly kind: ItemKind;
  readonly id: string;
  readonly isFinal: boolean;
}

export interface Decision {
  readonly write?: FloatingWrite;
  readonly drops: readonly Drop[];
  /** The floating services that the write replaces, although they have other IDs. */
  readonly retired?: readonly string[];
  /** The floating services that share an ID from now on. See `shareId`. */
  readonly shared?: readonly { readonly serviceId: string; readonly item: string }[];
  /** Stored under the request's idempotency key, for a retry. */
  readonly outcome: VirtualOutcome;
}

export interface Applied extends VirtualOutcome {
  readonly index: number;
}

export const decided = logCommand(
  ['virtual-agent', 11],
  function* (change, { drops, outcome, retired = [], shared = [], write }: Decision): Steps<Applied> {
    for (const drop of drops) {
      const request = deregistrationOf(drop);
      // A move that was logged in between may have put a floating service in its place.
      if (drop.kind === 'check' || placedHere(change.tables, nameKey(drop.node), drop.id) === undefined)
        yield* deregister(change, request);
    }
    if (write !== undefined) apply(change, write);
    for (const id of retired) deregisterFloating(change, { id, generation: 0, release: false });
    for (const { item, serviceId } of shared) shareId(change, serviceId, item);
    return { ...outcome, index: change.index };
  },
  (tables, { drops }) => drops.some((drop) => isBulkRemoval(tables, deregistrationOf(drop))),
);

function deregistrationOf({ id, isFinal, kind, node }: Drop) {
  return {
    Node: node,
    ServiceID: kind === 'service' ? id : '',
    CheckID: kind === 'check' ? id : '',
    IsFinal: isFinal,
  };
}

/** Moves do not wait for these writes, so each applies wherever its service is by now. */
function apply(change: Change, write: FloatingWrite): void {
  switch (write.kind) {
    case 'register':
      return void placeFloating(
        { ...change, admitsMetaKeys: true },
        restoredRegistration(write.registration),
        write,
      );
    case 'patch':
      return void patchFloating(change, write.update);
    case 'checks': {
      const { node = '' } = change.tables.floatingByService.get(nameKey(write.wanted.id)) ?? {};
      return void changeFloatingChecks(change, { ...write.wanted, node }, true);
    }
    case 'deregister':
      if (deregisterFloating(change, write.request) === 0 && write.request.generation !== 0)
        throw new Refusal(SERVICE_MODIFIED);
  }
}
