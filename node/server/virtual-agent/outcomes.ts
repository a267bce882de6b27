/** Puts a resolution into the form in which it travels back to the gateway. */

import type { ConsulError } from '../../../shared/errors.ts';
import { type Direction, subjectOf } from '../../../shared/http/virtual-agent.ts';
import type { VirtualOutcome } from '../../rpc/virtual-agent-messages.ts';
import { nameKey } from '../../state/collections/byte-text.ts';
import type { Tables } from '../../state/tables.ts';
import type { Question } from './question.ts';
import type { Meant } from './resolve.ts';

export function refusalOf(
  { code, message, status }: ConsulError,
  warnings: readonly string[] = [],
  isBrief = false,
): VirtualOutcome {
  return { refusal: { code, status, text: message, ...(isBrief && { isBrief }) }, warnings: [...warnings] };
}

/** The agents' own copies come first, because an agent may still refuse what the leader has accepted. */
export function directionOf(
  tables: Tables,
  question: Pick<Question, 'id' | 'kind'>,
  { agents, floating, id }: Meant,
): Direction {
  const record = floating && tables.floatingByService.get(nameKey(floating.instance.ID));
  const assigned = record ? [{ Name: record.node, Generation: record.generation }] : [];
  return {
    Agents: [...agents.map(({ node }) => ({ Name: node })), ...assigned],
    Subject: subjectOf(question),
    ...(id !== question.id && { ID: id }),
  };
}
