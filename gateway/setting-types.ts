/** Parsers for the values of the gateway's settings. */

import type { RateLimit } from '../shared/async/token-bucket.ts';
import { DNS_SETTINGS, type DnsSettings } from '../shared/dns/config.ts';
import { DurationSyntaxError, parseDurationMs } from '../shared/formats/durations.ts';
import { parseBool } from '../shared/formats/parse-bool.ts';
import { fromTree, readTree } from '../shared/model/read-tree.ts';

/** @returns undefined if the text is invalid */
export type Parse<T> = (text: string) => T | undefined;

export const text = ['', (given: string) => given] as const;
export const flag = ['be true or false', parseBool] as const;

export function listOf(isValid: (part: string) => boolean): Parse<readonly string[]> {
  return (given) => (partsOf(given).every(isValid) ? partsOf(given) : undefined);
}

export function partsOf(given: string): string[] {
  return given
    .split(',')
    .map((part) => part.trim())
    .filter((part) => part !== '');
}

export function matching(pattern: RegExp): Parse<string> {
  return (given) => (pattern.test(given) ? given : undefined);
}

export function parseListen(given: string): { readonly host: string; readonly port: number } | undefined {
  const [, host = '', port] = /^(\[[^\]]+\]|[^:]*):(\d{1,5})$/.exec(given) ?? [];
  if (port === undefined || Number(port) > 65_535) return undefined;
  return { host: host.replace(/^\[|\]$/g, '') || '0.0.0.0', port: Number(port) };
}

export function parseNodes(given: string): readonly string[] | undefined {
  const origins = partsOf(given).map((part) => {
    const url = URL.parse(part.includes('://') ? part : `http://${part}`);
    // Accept only scheme, host and port.
    return url !== null && /^https?:$/.test(url.protocol) && url.href === `${url.origin}/` ? url.origin : '';
  });
  return origins.length === 0 || origins.includes('') ? undefined : origins;
}

export function duration(minMs: number, maxMs: number): readonly [string, Parse<number>] {
  const must = `be a duration such as 500ms or 10s, and lie between ${minMs}ms and ${maxMs}ms`;
  return [
    must,
    (given) => {
      try {
        const ms = parseDurationMs(given);
        return ms >= minMs && ms <= maxMs ? ms : undefined;
      } catch (error) {
        if (error instanceof DurationSyntaxError) return undefined;
        throw error;
      }
    },
  ];
}

/** Also accepts 0. */
export function orZero([must, parse]: readonly [string, Parse<number>]): readonly [string, Parse<number>] {
  return [`be 0, or ${must}`, (given) => parse(given) ?? duration(0, 0)[1](given)];
}

export function orAuto([must, parse]: readonly [string, Parse<number>]): readonly [
  string,
  Parse<number | 'auto'>,
] {
  return [`${must}, or auto`, (given) => (given === 'auto' ? given : parse(given))];
}

export function integer(min: number, max: number): readonly [string, Parse<number>] {
  return [
    `be a whole number from ${min} to ${max}`,
    (given) =>
      /^\d+$/.test(given) && Number(given) >= min && Number(given) <= max ? Number(given) : undefined,
  ];
}

/** `RATE/BURST`, or `RATE` for a burst of one second's worth; '' and 0 for no limit. */
export function rateLimit(): readonly [string, Parse<RateLimit | 'none'>] {
  return [
    'be requests per second and a burst size, such as 100/200, or 0 for no limit',
    (given) => {
      if (given === '' || given === '0') return 'none';
      const [, rate, burstText] = /^(\d{1,9}(?:\.\d{1,3})?)(?:\/(\d{1,9}))?$/.exec(given) ?? [];
      const perSecond = Number(rate);
      const burst = Number(burstText ?? Math.max(1, Math.ceil(perSecond)));
      return perSecond > 0 && burst >= 1 ? { perSecond, burst } : undefined;
    },
  ];
}

export function parseDnsConfig(given: string): DnsSettings | undefined {
  try {
    const { tree, unknownKeys } = readTree(DNS_SETTINGS, JSON.parse(given));
    return unknownKeys.length === 0 ? fromTree(DNS_SETTINGS, tree) : undefined;
  } catch {
    // The caller's error message shows the expected format.
    return undefined;
  }
}

export function parseDomain(given: string): string | undefined {
  return matching(/^([a-z0-9_-]{1,63}\.)+$/)(`${given.toLowerCase().replace(/\.$/, '')}.`);
}
