/** The IDs and the scrape tag of instances that are imported from Prometheus targets. */

import { hidePasswords } from '../instances/passwords.ts';
import { PROBE_TARGET_KEY } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { ServiceInput } from './input.ts';
import { idPart, rowId } from './row.ts';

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

/**
 * Gives rows with several URLs of one site distinct IDs. One URL has the row's derived ID, and the others append
 * `~PATH`. A registered URL keeps its ID, whatever the order of the rows.
 */
export function withDistinctPages(
  inputs: readonly ServiceInput[],
  registered: (id: string) => ServiceDefinition | undefined,
): ServiceInput[] {
  const pages = inputs.flatMap((input) => {
    if (!('row' in input) || input.row.id !== '') return [];
    const url = input.row.meta[PROBE_TARGET_KEY] ?? '';
    const path = /^https?:\/\/[^/?#]*\/?(.*)/is.exec(hidePasswords(url))?.[1];
    const siteId = rowId(input.row);
    return path === undefined ? [] : { input, url, siteId, id: `${siteId}~${idPart(path)}` };
  });
  const renamed = new Map<ServiceInput, ServiceInput>();
  for (const [siteId, site] of Map.groupBy(pages, (page) => page.siteId.toLowerCase())) {
    const current = registered(siteId)?.Meta?.[PROBE_TARGET_KEY];
    const main = site.find(({ url }) => url === current) ?? site.find(({ id }) => !registered(id));
    for (const { input, url, id } of site)
      if (url !== main?.url) renamed.set(input, { ...input, row: { ...input.row, id } });
  }
  return inputs.map((input) => renamed.get(input) ?? input);
}

/** A new target gets the scrape tag. An existing one keeps its state, because the file has no tags to compare. */
export function withScrapeTag(
  target: ServiceDefinition,
  base: ServiceDefinition | undefined,
): ServiceDefinition {
  if (target.Tags?.includes(SCRAPE_TAG) || (base !== undefined && !base.Tags?.includes(SCRAPE_TAG)))
    return target;
  return { ...target, Tags: [SCRAPE_TAG, ...(target.Tags ?? [])] };
}
