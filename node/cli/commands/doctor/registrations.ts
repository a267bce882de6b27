/** Finds the registrations and other agent writes that were accepted, but are probably mistakes. */

import type { AmbiguousWrite } from '../../../../shared/model/ambiguous-writes.ts';
import { printable } from '../../table.ts';

const WRITES: Readonly<Record<AmbiguousWrite['Kind'], string>> = {
  'shared-id': 'a write to an ID that several agents have',
  'taken-check-id': 'a check ID that another service has',
  'unnamed-node': 'node maintenance or a node check that names no agent',
};

export const AMBIGUOUS_WRITES = {
  name: 'ambiguous-writes',
  when: 'In the last day, and since the last election, a gateway passed on a write that could be meant for several hosts.',
  remedy:
    "The gateway's log names the client. Make it use unique IDs or `X-Proconsul-Node`, then set `GATEWAY_AMBIGUOUS_WRITES=refuse`.",
};

export function ambiguousWriteText({ Gateway, Kind }: AmbiguousWrite): string {
  return printable(`gateway ${JSON.stringify(Gateway)} passed on ${WRITES[Kind]}`);
}
