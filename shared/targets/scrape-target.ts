/** How Prometheus targets are stored as service instances. */

import { MAX_KEY_LENGTH, MAX_PAIRS, MAX_VALUE_BYTES } from '../metadata.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { ServiceInput } from './input.ts';
import { hidePasswords, quoted } from './passwords.ts';
import { idPart } from './row.ts';

/** The Meta key for a target that address and port do not reproduce, such as a URL that an exporter probes. */
export const PROBE_TARGET_KEY = 'probe_target';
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
    const { ID = '', Name, Address, Port, Meta = {} } = input.definition;
    const identity = JSON.stringify([Name, Address, Port, Object.entries(Meta).sort()]);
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
  return base === undefined || base.Tags?.includes(SCRAPE_TAG) ? { ...target, Tags: [SCRAPE_TAG] } : target;
}

/** Names the Meta limit that a target exceeds, in the terms of its file. */
export function targetLimitProblem({ Meta = {} }: ServiceDefinition, owner: string): string | undefined {
  const labels = Object.keys(Meta).filter((key) => key !== PROBE_TARGET_KEY).length;
  const maxLabels = MAX_PAIRS - (owner === '' ? 0 : 1) - (PROBE_TARGET_KEY in Meta ? 1 : 0);
  if (labels > maxLabels)
    return `the target has ${labels} labels, and the limit is ${maxLabels}; move some to relabel rules of the scrape job`;
  for (const [key, value] of Object.entries(Meta)) {
    const subject = key === PROBE_TARGET_KEY ? 'the target' : `the label ${quoted(key)}`;
    const bytes = new TextEncoder().encode(value).length;
    if (key.length > MAX_KEY_LENGTH)
      return `the name of ${subject} has ${key.length} characters, and the limit is ${MAX_KEY_LENGTH}; shorten it`;
    if (bytes > MAX_VALUE_BYTES)
      return `${subject} has ${bytes} bytes, and the limit is ${MAX_VALUE_BYTES}; shorten it, or set it in a relabel rule of the scrape job`;
  }
  return undefined;
}
