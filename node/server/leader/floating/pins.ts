/** Finds the services that something else ties to their node. Uses no clock or I/O. */

import { nameKey } from '../../../state/collections/byte-text.ts';
import type { FloatingRecord } from '../../../state/records.ts';
import { sessionsOfCheck } from '../../../state/sessions/sessions.ts';
import type { Tables } from '../../../state/tables.ts';

/** An alias check finds its target by node, and a session that names a node ends when its check leaves that node. */
export type Pin = 'none' | 'alias' | 'session';

export function createPins(tables: Tables): (record: FloatingRecord) => Pin {
  let targets: ReadonlySet<string> | undefined;
  return (record) => {
    if (hasSession(tables, record)) return 'session';
    targets ??= new Set(
      tables.floating
        .values()
        .flatMap(aliasesOf)
        .map(({ id }) => nameKey(id)),
    );
    const isTarget = record.parts.some(({ service }) => targets?.has(nameKey(service.ID)));
    return isTarget || localAliasOf(record) !== undefined ? 'alias' : 'none';
  };
}

export function hasSession(tables: Tables, { node, parts }: FloatingRecord): boolean {
  return parts.some(({ checks }) =>
    checks.some(({ check }) => sessionsOfCheck(tables, nameKey(node), check.CheckID).length > 0),
  );
}

/** The ID of another service that this one expects on its own node. */
export function localAliasOf(record: FloatingRecord): string | undefined {
  return aliasesOf(record).find(({ isLocal }) => isLocal)?.id;
}

/** Leaves out a sidecar's alias of its own service, which moves with it. */
function aliasesOf({ parts }: FloatingRecord): { readonly id: string; readonly isLocal: boolean }[] {
  const aliases = [];
  for (const { checks } of parts)
    for (const { definition } of checks) {
      const id = definition?.AliasService;
      if (id && !parts.some(({ service }) => service.ID === id))
        aliases.push({ id, isLocal: !definition.AliasNode });
    }
  return aliases;
}
