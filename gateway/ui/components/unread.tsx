/** Stands in for data that a page does not have, so that its absence never reads as "none". */

import { createContext } from 'preact';
import { useContext } from 'preact/hooks';
import { absenceOf } from '../../../shared/model/api/support.ts';
import { type ApiError, explain } from '../api.ts';
import type { Live } from '../live/live.ts';

/** A watch's error, if it has no value to show. The banner reports a value that is outdated. */
export function errorIfNoValue({
  error,
  value,
}: Pick<Live<unknown>, 'error' | 'value'>): ApiError | undefined {
  return value === undefined ? error : undefined;
}

/** Whether any of these watches has yet to get a value or an error. */
export function isLoading(...watches: readonly Pick<Live<unknown>, 'error' | 'value'>[]): boolean {
  return watches.some(({ error, value }) => value === undefined && error === undefined);
}

/** For data that means nothing in a cluster that lacks it. */
export function errorUnlessUnsupported(error: ApiError | undefined): ApiError | undefined {
  return absenceOf(error) === undefined ? error : undefined;
}

/** True within a page that says once what its cluster lacks. */
export const IsAbsenceStated = createContext(false);

/** @param of the error, if any, by a lower-case name for the data. Names with the same reason share a sentence. */
export function Unread({ of }: { of: Readonly<Record<string, ApiError | undefined>> }) {
  const isStated = useContext(IsAbsenceStated);
  const failed = Object.entries(of).flatMap(([name, error]) =>
    error && !(isStated && absenceOf(error) !== undefined) ? { name, end: sentenceEndFor(error) } : [],
  );
  const sentences = [...Map.groupBy(failed, ({ end }) => end)].map(([end, group]) =>
    capitalized(new Intl.ListFormat('en-GB').format(group.map(({ name }) => name)) + end),
  );
  return sentences.length === 0 ? null : <p class="quiet unread">{sentences.join(' ')}</p>;
}

export function unreadText(name: string, error: ApiError): string {
  return capitalized(name + sentenceEndFor(error));
}

export function capitalized(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

function sentenceEndFor(error: ApiError): string {
  const absence = absenceOf(error);
  if (absence !== undefined) return `: ${absence}.`;
  const { title } = explain(error);
  return ` could not be read: ${title.replace(/^.(?=[a-z])/, (first) => first.toLowerCase())}.`;
}
