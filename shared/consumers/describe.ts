/** Puts a list of consumers into words, for the CLI and the web UI. */

import { messageOf } from '../errors.ts';
import { reasonOf } from '../model/api/support.ts';
import type { Callers, Consumer, ConsumerList } from '../model/consumers.ts';

const MAX_NAMED = 5;

export const CONSUMERS_PATH = '/v1/consumers';
export const LOOKUPS_NOT_CALLS = 'These are lookups, not calls. A DNS forwarder hides its clients.';
export const COUNTING_OFF = 'lookups are not counted, because consumer_report_interval is 0 on the leader';

export const consumersPath = (service: string): string =>
  service === '' ? CONSUMERS_PATH : `${CONSUMERS_PATH}/${encodeURIComponent(service)}`;

/** `orders`, `possibly orders`, `one of orders, billing`, `monitor`, or ''. */
export function callerText({
  Caller,
  Candidates,
  IsGuess,
  IsMonitor,
}: Callers & Pick<Consumer, 'IsMonitor'>): string {
  if (IsMonitor) return Caller === '' ? 'monitor' : `${Caller} (monitor)`;
  if (Candidates.length === 0) return IsGuess ? `possibly ${Caller}` : Caller;
  return `${Candidates.length === 1 ? 'possibly' : 'one of'} ${Candidates.join(', ')}`;
}

/** `orders; one of billing, mail; unidentified clients` */
export function callersText(dependencies: readonly (Callers & Pick<Consumer, 'IsMonitor'>)[]): string {
  // Certain callers come first, or they would read as further candidates.
  const { certain = [], other = [] } = Object.groupBy(dependencies, ({ Caller, IsGuess }) =>
    Caller && !IsGuess ? 'certain' : 'other',
  );
  const callers = [certain, other].flatMap((group) => group.map(callerText).filter(Boolean).sort());
  const unknown = callers.length < dependencies.length ? 'unidentified clients' : '';
  return [someOf([...new Set(callers)], '; '), unknown].filter(Boolean).join('; ');
}

/** `a, b, c, d, e and 2 more` */
export function someOf(names: readonly string[], separator = ', '): string {
  const more = names.length - MAX_NAMED;
  return names.slice(0, MAX_NAMED).join(separator) + (more > 0 ? ` and ${more} more` : '');
}

/** `40 s`, `18 min`, `3 h` */
export function ageText(time: string, nowMs: number): string {
  const seconds = Math.max(0, Math.round((nowMs - Date.parse(time)) / 1000));
  if (seconds < 120) return `${seconds} s`;
  return seconds < 7200 ? `${Math.floor(seconds / 60)} min` : `${Math.floor(seconds / 3600)} h`;
}

/** Since when the list counts, then the reasons why consumers may be missing from it. */
export function coverageOf({ Since, Gaps }: ConsumerList, nowMs: number): string[] {
  return [`Lookups are counted since ${Since} (${ageText(Since, nowMs)} ago).`, ...Gaps];
}

/** Why the consumers are unknown. */
export function failureText(error: unknown): string {
  return messageOf(error).includes(COUNTING_OFF) ? COUNTING_OFF : reasonOf(error);
}

/**
 * The warnings before services lose their last instance. They never imply that a service is unused without saying
 * what was counted.
 *
 * @param read requests a path and parses the response
 */
export async function removalWarnings(
  services: readonly string[],
  read: (path: string) => Promise<ConsumerList>,
  nowMs: number,
): Promise<string[]> {
  const [first] = services;
  if (first === undefined) return [];
  const lastOf = (names: readonly string[]) =>
    `This removes the last instance of ${someOf(names.map((name) => JSON.stringify(name)))}`;
  let list: ConsumerList;
  try {
    list = await read(consumersPath(services.length === 1 ? first : ''));
  } catch (error) {
    return [`${lastOf(services)}, whose consumers could not be determined: ${failureText(error)}.`];
  }
  const monitors = list.Monitored ?? [];
  const known: (ConsumerList['Dependencies'][number] & Pick<Consumer, 'IsMonitor'>)[] = [
    ...list.Dependencies,
    ...monitors.map((each) => ({ ...each, IsMonitor: true })),
  ];
  const byService = Map.groupBy(known, ({ Service }) => Service.toLowerCase());
  const unseen = services.filter((name) => !byService.has(name.toLowerCase()));
  // Services that only the same monitors watch share a warning, so that they do not bury the others.
  const groups = Map.groupBy(
    services.filter((name) => byService.has(name.toLowerCase())),
    (name) => {
      const found = byService.get(name.toLowerCase()) ?? [];
      return found.every(({ IsMonitor }) => IsMonitor) ? `\n${callersText(found)}` : name;
    },
  );
  const used = [...groups.values()].map((names) => {
    const found = byService.get(names[0]?.toLowerCase() ?? '') ?? [];
    const age = ageText(found[0]?.LastSeen ?? '', nowMs);
    return `${lastOf(names)}, which ${names.length === 1 ? 'has' : 'have'} consumers: ${callersText(found)} (last seen ${age} ago).`;
  });
  if (unseen.length === 0) return used;
  return [...used, `${lastOf(unseen)}. No consumer is known. ${coverageOf(list, nowMs).join(' ')}`];
}
