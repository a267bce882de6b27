/** The IDs and the scrape tag of instances that are imported from Prometheus targets. */

import { hidePasswords } from '../instances/passwords.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { ServiceInput } from './input.ts';
import { idPart } from './row.ts';

/** The tag that the documented scrape job selects. */
export const SCRAPE_TAG = 'metrics';

export function targetId(job: string, target: string): string {
  return idPart(`${job}-${hidePasswords(target)}`);
}

/** The ID for display. One that 0.3.0 derived from a URL contains the URL's password. */
export function shownId({ ID = '', Name, Meta }: ServiceDefinition): string {
  const target = Meta?.[PROBE_TARGET_KEY] ?? '';
  const hidden = hidePasswords(target);
  return hidden === target ? ID || Name : (ID || Name).replace(idPart(target), () => hidden);
}

/**
 * Drops repeated targets, as Prometheus does. Different targets with the same derived ID are numbered in input
 * order: `ID`, `ID~2`, `ID~3`. No derived ID contains `~`.
 */
export function withDistinctTargets(inputs: readonly ServiceInput[]): ServiceInput[] {
  const seen = new Set<string>();
  const counts = new Map<string, number>();
  return inputs.flatMap((input) => {
    if ('row' in input || !input.isTarget) return input;
    const { ID = '', Name, Address, Port, Tags, Meta = {} } = input.definition;
    const identity = JSON.stringify([Name, Address, Port, Tags, Object.entries(Meta).sort()]);
    if (seen.has(identity)) return [];
    seen.add(identity);
    const count = (counts.get(ID.toLowerCase()) ?? 0) + 1;
    counts.set(ID.toLowerCase(), count);
    return count === 1 ? input : { ...input, definition: { ...input.definition, ID: `${ID}~${count}` } };
  });
}

/** A new target gets the scrape tag. An existing one keeps its state, because the file has no tags to compare. */
export function withScrapeTag(
  target: ServiceDefinition,
  base: ServiceDefinition | undefined,
): ServiceDefinition {
  if (base !== undefined && !base.Tags?.includes(SCRAPE_TAG)) return target;
  return { ...target, Tags: [SCRAPE_TAG, ...(target.Tags ?? [])] };
}
