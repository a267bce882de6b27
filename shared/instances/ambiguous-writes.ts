/** Writes through a gateway that do not say which host they are meant for. */

import { joinHostPort } from '../formats/go-errors.ts';
import { NOTHING_CHANGED } from '../http/write-outcome.ts';
import type { HeldInstance } from '../model/floating.ts';

export const AMBIGUOUS_WRITE = 'Ambiguous write: ';

export interface Explanation {
  readonly problem: string;
  readonly remedy: string;
}

export function ambiguityText({ problem, remedy }: Explanation): string {
  return `${AMBIGUOUS_WRITE}${problem}. ${remedy}`;
}

export function takenCheckId(id: string): Explanation {
  return {
    problem: `another service or node has the check ID ${JSON.stringify(id)}`,
    remedy: 'Give each check its own ID, or deregister the other check first.',
  };
}

export const NAME_THE_AGENT = 'Name the agent in the header X-Proconsul-Node, or with -node in the CLI.';

export function sharedId(kind: string, id: string): Explanation {
  return { problem: `several agents have the ${kind} ID ${JSON.stringify(id)}`, remedy: NAME_THE_AGENT };
}

/** An instance that a write could be meant for. */
export interface Candidate {
  readonly node: string;
  readonly absence?: 'dead' | 'left' | undefined;
  readonly instance?: HeldInstance | undefined;
}

const MAX_LISTED = 10;

/** Equal copies of one instance are no ambiguity. Without an address, each is its own agent's. */
export function areDistinct(candidates: readonly Candidate[]): boolean {
  const identityOf = ({ instance, node }: Candidate) =>
    (instance?.Address ? `${instance.ID} ${instance.Address} ${instance.Port}` : node).toLowerCase();
  return new Set(candidates.map(identityOf)).size > 1;
}

/**
 * The text of a 400.
 *
 * @param shown the candidates on nodes that the caller may read
 * @param total the number of all candidates
 */
export function ambiguityRefusal(
  explanation: Explanation,
  shown: readonly Candidate[],
  total: number,
): string {
  const lines = shown
    .toSorted((a, b) => (a.node < b.node ? -1 : 1))
    .slice(0, MAX_LISTED)
    .map(candidateLine);
  const listing =
    lines.length === 0 ? [] : ['\nCandidates:', ...lines, ...(lines.length < total ? ['and others'] : [])];
  return `${ambiguityText(explanation)} ${NOTHING_CHANGED}${listing.join('\n  ')}`;
}

function candidateLine({ absence, instance, node }: Candidate): string {
  const agent = absence === undefined ? node : `${node} (${absence})`;
  if (!instance?.ID) return agent;
  const { ID, Address, Port } = instance;
  return `${agent}: service ${JSON.stringify(ID)}${Address && ` at ${JSON.stringify(joinHostPort(Address, Port))}`}`;
}
