/** Finds the services that something else ties to their node. Uses no clock or I/O. */

import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { sessionsOfCheck } from '../../../state/sessions/sessions.ts';
import type { Tables } from '../../../state/tables.ts';

/** An alias check finds its target by node, and a session that names a node ends when its check leaves that node. */
export function createPins(tables: Tables): (record: FloatingRecord) => boolean {
  let targets: ReadonlySet<string> | undefined;
  return (record) => {
    targets ??= new Set(
      tables.floating
        .values()
        .flatMap(aliasesOf)
        .map(({ id }) => nameKey(id)),
    );
    return (
      localAliasOf(record) !== undefined ||
      record.parts.some(
        ({ checks, service }) =>
          targets?.has(nameKey(service.ID)) ||
          checks.some(({ check }) => sessionsOfCheck(tables, nameKey(record.node), check.CheckID).length > 0),
      )
    );
  };
}

/** The ID of another service that this one expects on its own node. */
export function localAliasOf(record: FloatingRecord): string | undefined {
  return aliasesOf(record).find(({ isLocal }) => isLocal)?.id;
}

/** Leaves out a sidecar's alias of its own service, which moves with it. */
function aliasesOf({ parts }: FloatingRecord): { readonly id: string; readonly isLocal: boolean }[] {
  return parts
    .flatMap(({ checks }) => checks)
    .flatMap(({ definition }) =>
      definition?.AliasService ? { id: definition.AliasService, isLocal: !definition.AliasNode } : [],
    )
    .filter(({ id }) => !parts.some(({ service }) => service.ID === id));
}
