/** Finds the registrations and other agent writes that were accepted, but are probably mistakes. */

import type { AmbiguousWrite } from '../../../../shared/model/ambiguous-writes.ts';
import { currentMistakes } from '../../../../shared/model/current-mistakes.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import type { ApiClient } from '../../api-client.ts';
import { printable } from '../../table.ts';

const WRITES: Readonly<Record<AmbiguousWrite['Kind'], string>> = {
  'shared-id': 'a write to an ID that several agents have',
  'taken-check-id': 'a check ID that another service has',
  'unnamed-node': 'node maintenance or a node check that names no agent',
};

export const AMBIGUOUS_WRITES = {
  name: 'ambiguous-writes',
  when: 'In the last day, and since the last election, a gateway accepted a write that could be meant for several hosts.',
  remedy:
    "The gateway's log names the client. Make it use unique IDs or `X-Proconsul-Node`, then set `GATEWAY_AMBIGUOUS_WRITES=refuse`.",
};

export function ambiguousWriteText({ Gateway, Kind }: AmbiguousWrite): string {
  return printable(`gateway ${JSON.stringify(Gateway)} accepted ${WRITES[Kind]}`);
}

export const REGISTRATION_MISTAKE = {
  name: 'registration-mistake',
  when: 'An instance has a malformed address or port or a duration without a unit, or replaced another host in the last hour.',
  remedy: 'Correct the definition and register it again.',
};

export async function readMistakes(client: ApiClient, nowMs: number): Promise<string[]> {
  const instances = await client.get<InstanceDefinition[]>('/v1/internal/proconsul/definitions', {
    mistaken: true,
  });
  return instances.flatMap((instance) => {
    const { Definition, Node, Source } = instance;
    const subject = `${JSON.stringify(Definition.ID)}${Source === 'floating' ? '' : ` on ${Node}`}`;
    return currentMistakes(instance, nowMs).map((text) => printable(`${subject}: ${text}`));
  });
}
