/** The IDs and the scrape tag of instances that are imported from Prometheus targets. */

import { textHash } from '../collections/text-hash.ts';
import { idOf } from '../instances/canonical-definition.ts';
import { hidePasswords, hideSecrets } from '../instances/passwords.ts';
import { originalTarget, PROBE_TARGET_KEY, SCRAPE_TAG } from '../instances/prometheus-target.ts';
import type { ServiceDefinition } from '../model/definitions.ts';
import type { ServiceInput } from './input.ts';
import { idPart, rowId } from './row.ts';

/** Never resolves (RFC 6761). An instance without an address would get its agent's. */
export const NO_HOST = 'target.invalid';

export function targetId(job: string, target: string): string {
  return idPart(`${job}-${hidePasswords(target)}`);
}

/** Identifies a machine of NetBox by its labels, whatever its name and address. '' for other sources. */
export function netboxDevice(labels: Readonly<Record<string, string>> = {}): string {
  return labels.__meta_netbox_id ? `${labels.__meta_netbox_model} ${labels.__meta_netbox_id}` : '';
}

/** The ID for display. One that is derived from a URL contains its query, and if 0.3.0 derived it, its password. */
export function shownId({ ID = '', Name, Meta }: ServiceDefinition): string {
  const target = Meta?.[PROBE_TARGET_KEY] ?? '';
  const hidden = hideSecrets(target);
  return [target, hidePasswords(target)]
    .filter((text) => text !== hidden)
    .reduce((id, text) => id.replace(idPart(text), () => hidden), ID || Name);
}

/**
 * Drops repeated targets, as Prometheus does. Different targets with the same derived ID are numbered: `ID`, `ID~2`,
 * `ID~3`. A registered one keeps its number, whatever the input's order. No derived ID contains `~`.
 */
export function withDistinctTargets(
  inputs: readonly ServiceInput[],
  registered: readonly ServiceDefinition[],
): ServiceInput[] {
  const seen = new Set<string>();
  const targets: ServiceDefinition[] = [];
  const distinct = inputs.filter((input) => {
    if ('row' in input || !input.isTarget) return true;
    const { Name, Address, Port, Tags, Meta = {} } = input.definition;
    const identity = JSON.stringify([Name, Address, Port, Tags, Object.entries(Meta).sort()]);
    return !seen.has(identity) && seen.add(identity) && targets.push(input.definition);
  });
  const present = Map.groupBy(registered, derivedId);
  const numbers = new Map(
    [...Map.groupBy(targets, derivedId)].flatMap(([id, group]) => {
      const olds = present.get(id) ?? [];
      return group.length === 1 && olds.every((old) => !idOf(old).includes('~'))
        ? []
        : [...numbered(group, olds)];
    }),
  );
  return distinct.map((input) => {
    if ('row' in input) return input;
    const { ID, isExact } = numbers.get(input.definition) ?? {};
    if (ID === undefined) return input;
    return { ...input, definition: { ...input.definition, ID }, ...(!isExact && { isIdGuessed: true }) };
  });
}

/** The ID in lower case, without the number of a repeated target. */
export function derivedId(definition: ServiceDefinition): string {
  return idOf(definition).toLowerCase().replace(/~\d+$/, '');
}

/** Pairs targets with instances by all their labels, then by any unique one. The rest get the lowest free numbers. */
function numbered(
  targets: readonly ServiceDefinition[],
  registered: readonly ServiceDefinition[],
): Map<ServiceDefinition, { ID: string; isExact: boolean }> {
  const numbers = new Map<ServiceDefinition, { ID: string; isExact: boolean }>();
  const taken = new Set<string>();
  const isFree = (id: string): boolean => !taken.has(id.toLowerCase());
  const assign = (target: ServiceDefinition, ID: string, isExact = false): void => {
    numbers.set(target, { ID, isExact });
    taken.add(ID.toLowerCase());
  };
  for (const isExact of [true, false]) {
    const byKey = (list: readonly ServiceDefinition[]) =>
      Map.groupBy(
        list.flatMap((each) =>
          (isExact ? [traitsOf(each).join()] : traitsOf(each)).map((key) => ({ key, each })),
        ),
        ({ key }) => key,
      );
    const olds = byKey(registered.filter((old) => isFree(idOf(old))));
    for (const [key, [own, other]] of byKey(targets.filter((target) => !numbers.has(target)))) {
      const [old, otherOld] = olds.get(key) ?? [];
      if (own && old && !other && !otherOld && !numbers.has(own.each) && isFree(idOf(old.each)))
        assign(own.each, idOf(old.each), isExact);
    }
  }
  let count = 1;
  for (const target of targets.filter((each) => !numbers.has(each))) {
    const candidate = (): string => idOf(target) + (count === 1 ? '' : `~${count}`);
    while (!isFree(candidate())) count++;
    assign(target, candidate());
  }
  return numbers;
}

/** The target and each of its labels, as text. */
function traitsOf({ Name, Address, Meta = {}, Tags = [] }: ServiceDefinition): string[] {
  const { target, labels } = originalTarget(Meta, Tags);
  return [[Name, Address, target], ...Object.entries(labels).sort()].map((each) => JSON.stringify(each));
}

/**
 * Gives rows with several URLs of one site distinct IDs. One URL has the row's derived ID, and the others append
 * `~HASH`, because a path or query may be secret. A registered URL keeps its ID, whatever the order of the rows.
 */
export function withDistinctPages(
  inputs: readonly ServiceInput[],
  registered: (id: string) => ServiceDefinition | undefined,
): ServiceInput[] {
  const pages = inputs.flatMap((input) => {
    if (!('row' in input) || input.row.id !== '') return [];
    const url = input.row.meta[PROBE_TARGET_KEY] ?? '';
    const siteId = rowId(input.row);
    // One hash has too few bits for thousands of URLs.
    const hash = [1, 2].map((seed) => textHash(url, seed).toString(36)).join('');
    return /^https?:\/\//i.test(url) ? { input, url, siteId, id: `${siteId}~${hash}` } : [];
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
