/** Finds the registrations that are probably mistakes, and the requests by ID that keep being refused. */

import { currentMistakes } from '../../../../shared/model/current-mistakes.ts';
import { CONFLICT_TEXTS, type IdConflict } from '../../../../shared/model/id-conflicts.ts';
import type { InstanceDefinition, Mistake } from '../../../../shared/model/instance-definition.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import { printable } from '../../../cli-runtime/table.ts';
import type { ClusterFacts } from './facts.ts';
import { capped, type FindingKind } from './finding.ts';

export const REGISTRATION_MISTAKE: FindingKind = {
  name: 'registration-mistake',
  severity: 'warning',
  when: 'An instance has a malformed address or port or a duration without a unit, or its ID has changed to another address and back within an hour. A single change is only a note.',
  remedy: 'Correct the definition and register it again.',
  find: ({ mistakes = [] }) => capped(mistakes.flatMap(({ IsNote, Text }) => (IsNote ? [] : Text))),
};

export const ID_CONFLICT: FindingKind = {
  name: 'id-conflict',
  severity: 'warning',
  when: "Three times within the last hour, the leader has refused a gateway's request about one ID, or the ID has passed from a passing instance to another address.",
  remedy:
    'Give each instance its own ID and address. The response to a refused request names the remedy. If the caller is a proxy, set `GATEWAY_TRUSTED_PROXIES`.',
  find: ({ idConflicts = [] }) => capped(idConflicts.map(conflictText)),
};

export function registrationNotes({ mistakes = [] }: ClusterFacts): readonly string[] {
  return capped(mistakes.flatMap(({ IsNote, Text }) => (IsNote ? Text : [])));
}

export async function readMistakes(client: ApiClient, nowMs: number): Promise<Mistake[]> {
  const instances = await client.get<InstanceDefinition[]>('/v1/internal/proconsul/definitions', {
    mistaken: true,
  });
  return instances.flatMap((instance) => {
    const { Definition, Node, Source } = instance;
    const subject = `${JSON.stringify(Definition.ID)}${Source === 'floating' ? '' : ` on ${Node}`}`;
    return currentMistakes(instance, nowMs).map((each) => ({
      ...each,
      Text: printable(`${subject}: ${each.Text}`),
    }));
  });
}

function conflictText({ Callers, Count, ID, Kind, Reason }: IdConflict): string {
  const texts: Readonly<Record<string, string>> = CONFLICT_TEXTS;
  const from = Callers.length > 0 ? `, from ${Callers.join(', ')}` : '';
  return printable(`${Kind} ${JSON.stringify(ID)}: ${texts[Reason] ?? Reason}, ${Count} times${from}`);
}
