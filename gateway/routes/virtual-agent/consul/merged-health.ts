/** Merges the agents' responses about the health of a service: all instances, with the worst status. */

import { headerOf, textOf, type UpstreamResponse } from '../../../http/message.ts';
import { queryValue, splitTarget } from '../../../http/target.ts';
import type { PoolRequest } from '../../../upstream/request.ts';
import { fieldOf, reframed } from '../fan-out.ts';
import { joinMembers, splitMembers } from '../json-members.ts';

interface Health {
  readonly status: number;
  readonly reason: string;
  readonly text: string;
}

/** Health states from best to worst, with their HTTP status codes. */
const SEVERITY: readonly (readonly [word: string, status: number])[] = [
  ['passing', 200],
  ['warning', 429],
  ['critical', 503],
  ['maintenance', 503],
];

export function mergedHealth(
  request: PoolRequest,
  responses: readonly UpstreamResponse[],
): UpstreamResponse | undefined {
  // 429 and 503 encode health states, and 404 means that the agent lacks the service.
  const refusal = responses.find(({ status }) => ![200, 404, 429, 503].includes(status));
  const found = responses.filter(({ status }) => status !== 404);
  const merge = wantsText(request) ? mergeHealthText : mergeHealth;
  const health = refusal === undefined ? merge(found.map(textOf)) : undefined;
  if (health === undefined) return refusal;
  return reframed(found[0] ?? responses[0], health.status, health.text, ['X-Consul-Reason', health.reason]);
}

/** Concatenates the instance lists. @returns undefined if there are no instances */
export function mergeHealth(texts: readonly string[]): Health | undefined {
  const parts = texts.map(splitMembers);
  if (!parts.every((part) => part?.shape === 'array')) return undefined;
  const members = parts.flatMap((part) => part?.members ?? []);
  const isPretty = parts.some((part) => part?.isPretty);
  const words = members.map(({ raw }) => fieldOf(raw, 'AggregatedStatus'));
  return worstOf(words, joinMembers({ shape: 'array', members, isPretty }));
}

/** Merges `format=text` responses, each of which is a status name. */
export function mergeHealthText(texts: readonly string[]): Health | undefined {
  return worstOf(texts.map((text) => text.trim()));
}

/** An unknown status counts as critical. */
function worstOf(words: readonly unknown[], text?: string): Health | undefined {
  if (words.length === 0) return undefined;
  const rankOf = (word: unknown) => SEVERITY.findIndex(([known]) => known === word);
  const ranks = words.map((word) => (rankOf(word) === -1 ? rankOf('critical') : rankOf(word)));
  const [reason = '', status = 503] = SEVERITY[Math.max(...ranks)] ?? [];
  return { status, reason, text: text ?? reason };
}

function wantsText({ target, headers }: PoolRequest): boolean {
  if (queryValue(splitTarget(target).query, 'format') === 'text') return true;
  return (headerOf(headers, 'accept') ?? '').startsWith('text/plain');
}
