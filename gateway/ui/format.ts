/** Formats numbers, durations and times. */

import type { InstanceState } from '../../shared/model/instance-state.ts';

/** The meaning of a colour or icon. `none` is neutral. */
export type Status = InstanceState | 'none';

export const numbers = new Intl.NumberFormat('en');

/** `1 node`, `2 nodes`, `1,200 nodes`. */
export function pluralize(count: number, one: string, many = `${one}s`): string {
  return `${numbers.format(count)} ${count === 1 ? one : many}`;
}

/** `0 bytes`, `12 bytes`, `1.5 KiB`, `512 KiB`. */
export function byteSize(bytes: number): string {
  if (bytes < 1024) return pluralize(bytes, 'byte');
  const [unit, size] = bytes < 1024 ** 2 ? ['KiB', bytes / 1024] : ['MiB', bytes / 1024 ** 2];
  return `${Number(size.toFixed(size < 10 ? 1 : 0))} ${unit}`;
}

/** Formats `10.0.0.1:80` or `[::1]:80`. Port 0 is omitted. */
export function hostPort(address: string, port: number): string {
  if (port === 0) return address;
  return address.includes(':') ? `[${address}]:${port}` : `${address}:${port}`;
}

/** Rounded up to whole seconds: `3 s`. */
export function seconds(ms: number): string {
  return `${Math.max(0, Math.ceil(ms / 1000))} s`;
}

const WEEK = ['w', 7 * 86_400_000] as const;
const SPANS = [
  ['d', 86_400_000],
  ['h', 3_600_000],
  ['min', 60_000],
  ['s', 1000],
] as const;

/** Formats a duration in its largest unit: `18 min`, `3 h`. */
export function span(ms: number): string {
  const [unit, size] = SPANS.find(([, each]) => ms >= each) ?? ['s', 1000];
  return `${Math.max(0, Math.floor(ms / size))} ${unit}`;
}

/** Parses a duration as people write it: `30min`, `1.5h`, `1d 12h`. @returns undefined for anything else */
export function parseSpanMs(text: string): number | undefined {
  let totalMs: number | undefined;
  const rest = text.replace(
    /(\d+(?:\.\d+)?)\s*(w(?:eeks?)?|d(?:ays?)?|h(?:(?:ou)?rs?)?|m(?:in(?:ute)?s?)?|s(?:ec(?:ond)?s?)?)(?![a-z])/gi,
    (part, count, unit) => {
      // This may mean months.
      if (unit === 'M') return part;
      const [, unitMs = 0] = [WEEK, ...SPANS].find(([name]) => name[0] === unit[0].toLowerCase()) ?? [];
      totalMs = (totalMs ?? 0) + count * unitMs;
      return '';
    },
  );
  return rest.trim() === '' ? totalMs : undefined;
}

/** `02:14` in the browser's time zone and locale, with the date and the year if they are not those of `nowMs`. */
export function timeOf(
  time: number | string,
  nowMs: number,
  timeStyle: 'short' | 'medium' = 'short',
): string {
  const at = new Date(time);
  const isToday = at.toDateString() === new Date(nowMs).toDateString();
  const year = at.getFullYear() === new Date(nowMs).getFullYear() ? undefined : 'numeric';
  const day = isToday ? '' : `${at.toLocaleDateString([], { day: 'numeric', month: 'short', year })} `;
  return day + at.toLocaleTimeString([], { timeStyle, hourCycle: 'h23' });
}

/** Replaces the RFC 3339 timestamps in a text that the servers or the CLI's code wrote. */
export function withLocalTimes(text: string, nowMs: number): string {
  return text.replace(/\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)/g, (time) =>
    Number.isNaN(Date.parse(time)) ? time : timeOf(time, nowMs, 'medium'),
  );
}

const natural = new Intl.Collator('en', { numeric: true });

/** Orders `web-2` before `web-10`. */
export function byName(a: string, b: string): number {
  return natural.compare(a, b);
}

/** Quotes a shell argument if necessary. */
export function shellQuote(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
