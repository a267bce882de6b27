/** Finds the registrations and other agent writes that were accepted, but are probably mistakes. */

import { isEndpointUnsupported } from '../../../../shared/callers/busiest.ts';
import { currentMistakes } from '../../../../shared/model/current-mistakes.ts';
import {
  type AmbiguityKind,
  GATEWAY_WARNINGS_PATH,
  type GatewayWarning,
} from '../../../../shared/model/gateway-warnings.ts';
import type { InstanceDefinition } from '../../../../shared/model/instance-definition.ts';
import type { ApiClient } from '../../api-client.ts';
import { printable } from '../../table.ts';

const WRITES: Readonly<Partial<Record<GatewayWarning['Kind'], string>>> = {
  'shared-id': 'a write to an ID that several agents have',
  'taken-check-id': 'a check ID that another service has',
  'unnamed-node': 'node maintenance or a node check that names no agent',
} satisfies Record<AmbiguityKind, string>;

export const AMBIGUOUS_WRITES = {
  name: 'ambiguous-writes',
  when: 'In the last day, and since the last election, a gateway accepted a write that could be meant for several hosts.',
  remedy:
    "The gateway's log names the client. Make it use unique IDs or `X-Proconsul-Node`, then set `GATEWAY_AMBIGUOUS_WRITES=refuse`.",
};

export function ambiguousWriteTexts({ Gateway, Kind }: GatewayWarning): string[] {
  return WRITES[Kind] === undefined
    ? []
    : [printable(`gateway ${JSON.stringify(Gateway)} accepted ${WRITES[Kind]}`)];
}

export const HELD_REQUESTS = {
  name: 'held-requests',
  when: "In the last day, and since the last election, one address had over 200 held requests at a gateway without a limit. They can use up a proxy's connections.",
  remedy:
    "The gateway's log names the address. Set `GATEWAY_MAX_HELD_PER_ADDRESS` to fit that proxy's connection limit.",
};

export function heldRequestTexts({ Gateway, Kind }: GatewayWarning): string[] {
  return Kind === 'held-requests'
    ? [printable(`gateway ${JSON.stringify(Gateway)} has many held requests from one address`)]
    : [];
}

export const REGISTRATION_MISTAKE = {
  name: 'registration-mistake',
  when: 'An instance has a malformed address or port or a duration without a unit, or replaced another host in the last hour.',
  remedy: 'Correct the definition and register it again.',
};

/** @returns undefined for an older cluster, which collects none */
export function readGatewayWarnings(client: ApiClient): Promise<GatewayWarning[] | undefined> {
  return client
    .get<GatewayWarning[]>(GATEWAY_WARNINGS_PATH)
    .catch((error: unknown) => (isEndpointUnsupported(error) ? undefined : Promise.reject(error)));
}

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
