/** How a Prometheus target and its labels are stored in a service instance, and read back. */

import { discoveredName } from '../catalog/meta-keys.ts';
import { MAX_PAIRS, metadataProblem } from '../catalog/metadata.ts';
import { OWNER_KEY } from './canonical-definition.ts';

/** The tag that the documented scrape job selects. */
export const SCRAPE_TAG = 'metrics';
/** The Meta key for a target that address and port do not reproduce, such as a URL that an exporter probes. */
export const PROBE_TARGET_KEY = 'probe_target';
/** Starts a tag `label:NAME=VALUE`, for a label that Meta cannot hold exactly. Tags have no limits of their own. */
const LABEL_TAG = 'label:';
/** The label that holds a target too long for `PROBE_TARGET_KEY`. */
export const ADDRESS_LABEL = '__address__';

type Labels = Readonly<Record<string, string>>;

export { discoveredName };

/**
 * Stores each label in Meta if it fits, where `consul_sd_configs` finds it, and in a tag unless it is found there
 * unchanged. `originalTarget` is the inverse.
 *
 * @param target the target's text, unless address and port reproduce it
 * @returns also `inexact`, the names of the labels in tags
 */
export function storedLabels(
  labels: readonly (readonly [name: string, value: string])[],
  target: string | undefined,
): { Meta: Labels; Tags: string[]; inexact: string[] } {
  const meta = new Map<string, string>();
  const inTags = new Map<string, string>();
  const fits = (key: string, value: string): boolean => metadataProblem({ [key]: value }) === undefined;
  if (target !== undefined && fits(PROBE_TARGET_KEY, target)) meta.set(PROBE_TARGET_KEY, target);
  else if (target !== undefined) inTags.set(ADDRESS_LABEL, target);
  const spellings = Map.groupBy(labels, ([name]) => discoveredName(name));
  for (const [name, value] of labels) {
    const key = name.replace(/[^\w-]|(?<=^consul)-/gu, '_');
    const isAmbiguous = spellings.get(discoveredName(name))?.length !== 1;
    const isReserved = [PROBE_TARGET_KEY, discoveredName(OWNER_KEY)].includes(discoveredName(name));
    // One pair stays free for the owner.
    const isInMeta = !isReserved && !meta.has(key) && meta.size < MAX_PAIRS - 1 && fits(key, value);
    if (isInMeta) meta.set(key, value);
    if (!isInMeta || isAmbiguous || name !== discoveredName(name)) inTags.set(name, value);
  }
  const Tags = [...inTags].map(
    ([name, value]) =>
      `${LABEL_TAG}${name.replace(/[%,=]/g, encodeURIComponent)}=${value.replace(/[%,]/g, encodeURIComponent)}`,
  );
  return { Meta: Object.fromEntries(meta), Tags: Tags.sort(), inexact: [...inTags.keys()] };
}

/** The labels of an instance, and its target if that differs from its address and port. */
export function originalTarget(
  meta: Labels,
  tags: readonly string[],
): { target: string | undefined; labels: Labels } {
  const inTags = new Map(tags.flatMap(labelOfTag));
  const target = inTags.get(ADDRESS_LABEL) ?? meta[PROBE_TARGET_KEY];
  inTags.delete(ADDRESS_LABEL);
  const replaced = new Set([...inTags.keys(), PROBE_TARGET_KEY, OWNER_KEY].map(discoveredName));
  const inMeta = Object.entries(meta)
    .map(([key, value]) => [discoveredName(key), value] as const)
    .filter(([name]) => !replaced.has(name));
  return { target: target || undefined, labels: Object.fromEntries([...inMeta, ...inTags]) };
}

/** The form in which Prometheus writes a target. Port 0 means none. */
export function targetText(host: string, port: number): string {
  return (host.includes(':') ? `[${host}]` : host) + (port === 0 ? '' : `:${port}`);
}

export function labelOfTag(tag: string): [name: string, value: string][] {
  const at = tag.indexOf('=');
  if (!tag.startsWith(LABEL_TAG) || at <= LABEL_TAG.length) return [];
  const decoded = (text: string): string => text.replace(/%(25|2C|3D)/g, decodeURIComponent);
  return [[decoded(tag.slice(LABEL_TAG.length, at)), decoded(tag.slice(at + 1))]];
}
