/** Resolves an ID by which a session or an alias check refers to an instance. */

import { copiesFor, questionAbout, type Sources } from './copies.ts';
import { shares } from './identity.ts';
import type { Question } from './question.ts';
import { type Resolution, resolve } from './resolve.ts';

/**
 * A reference needs no permission for its target. A token that may change some of the instances means one of those.
 *
 * @param address of the host whose instance is meant
 * @returns a refusal only if the token's instances share the ID; undefined if the ID stands as it is
 */
export function resolveReference(
  sources: Sources,
  subject: Pick<Question, 'id' | 'kind'>,
  address: string,
): Resolution | undefined {
  const question = questionAbout(sources, { ...subject, action: 'change' }, address, false);
  const all = copiesFor(sources, question);
  const own = all.filter(({ denial }) => denial === undefined);
  const resolution = resolve(question, own.length > 0 ? own : all.map(({ denial: _, ...copy }) => copy));
  return resolution.kind === 'meant' || own.some((copy) => shares(copy, subject)) ? resolution : undefined;
}
