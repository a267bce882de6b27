/** The text form of the public surface: one sorted line per subject, `subject: member member`. */

import type { Entry } from './entries.ts';

export function parseListing(text: string): Entry[] {
  return text
    .split(/\r?\n/)
    .filter((line) => line !== '')
    .map((line) => {
      const [subject = '', members] = line.split(': ');
      return [subject, members?.split(' ') ?? []];
    });
}

/** Entries with the same subject are merged into one line. */
export function formatListing(entries: readonly Entry[]): string {
  return [...membersBySubject(entries)]
    .map(([subject, members]) =>
      members.size === 0 ? `${subject}\n` : `${subject}: ${[...members].sort().join(' ')}\n`,
    )
    .sort()
    .join('');
}

/** The subjects and members of `expected` that `actual` lacks. */
export function missingEntries(expected: readonly Entry[], actual: readonly Entry[]): Entry[] {
  const present = membersBySubject(actual);
  return expected.flatMap(([subject, members = []]): Entry[] => {
    const found = present.get(subject);
    const missing = members.filter((member) => !found?.has(member));
    return found === undefined || missing.length > 0 ? [[subject, missing]] : [];
  });
}

function membersBySubject(entries: readonly Entry[]): Map<string, Set<string>> {
  const merged = new Map<string, Set<string>>();
  for (const [subject, members = []] of entries)
    merged.set(subject, new Set([...(merged.get(subject) ?? []), ...members]));
  return merged;
}
