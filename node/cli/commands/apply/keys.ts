/**
 * Plans and writes the keys of `apply`.
 *
 * Keys have no metadata, so ownership is recorded in a marker key, `proconsul/owners/OWNER/KEY`. Its value is
 * the key's CreateIndex: a key that someone deletes and creates again no longer has the owner.
 */

import { valueText } from '../../../../shared/client/kv.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';
import type { BulkFailure, BulkOptions } from '../../../../shared/targets/bulk.ts';
import type { KeyInput } from '../../../../shared/targets/input.ts';
import {
  actionFor,
  conflictText,
  type Plan,
  type PlanOptions,
  type Step,
} from '../../../../shared/targets/plan.ts';
import { statusOf } from '../../../../shared/targets/registry.ts';
import type { ApiClient } from '../../api-client.ts';
import type { Change } from '../migration/changes.ts';
import type { Item } from '../migration/contents.ts';
import { inParallel } from '../migration/sources.ts';
import { write } from '../migration/writes.ts';

export const MARKER_PREFIX = 'proconsul/owners/';
const MAX_VALUE_BYTES = 512 * 1024;
const BATCH_SIZE = 128;

interface Marker {
  readonly owner: string;
  readonly key: string;
  readonly entry: KvEntry;
}

export interface KeyStep extends Step {
  /** Undefined if only the markers change. */
  readonly change: Change | undefined;
  readonly markers: readonly Marker[];
}

/** The markers that the token can read, by the key that they refer to. */
export async function readMarkers(client: ApiClient, owner = ''): Promise<Map<string, Marker[]>> {
  const list = (prefix: string): Promise<KvEntry[] | undefined> =>
    // With `enable_key_list_policy`, a token may be allowed to list only its own markers, or none.
    client.kv.list(prefix).catch((error) => (statusOf(error) === 403 ? undefined : Promise.reject(error)));
  const entries = (await list(MARKER_PREFIX)) ?? (await list(`${MARKER_PREFIX}${owner}/`)) ?? [];
  const markers = entries.flatMap((entry): Marker[] => {
    const [, name, key] = /^([^/]+)\/(.+)$/s.exec(entry.Key.slice(MARKER_PREFIX.length)) ?? [];
    return name === undefined || key === undefined ? [] : [{ owner: name, key, entry }];
  });
  return Map.groupBy(markers, ({ key }) => key);
}

export function keyOwner({ CreateIndex }: KvEntry, markers: readonly Marker[] = []): string {
  return markers.find(({ entry }) => valueText(entry) === String(CreateIndex))?.owner ?? '';
}

export function keyNameProblem(key: string): string | undefined {
  if (key.startsWith(MARKER_PREFIX)) return `the prefix ${MARKER_PREFIX} is reserved`;
  return /^$|^\/|\/\/|(^|\/)\.\.?(\/|$)/.test(key)
    ? 'a key cannot start with a slash or have an empty, "." or ".." segment'
    : undefined;
}

export async function planKeys(
  client: ApiClient,
  inputs: readonly KeyInput[],
  options: PlanOptions,
): Promise<Plan<KeyStep>> {
  const problems: string[] = [];
  const wanted = new Map<string, KeyInput>();
  for (const input of inputs) {
    const first = wanted.get(input.key);
    const problem = first ? `duplicate key, first used in ${first.location}` : keyNameProblem(input.key);
    if (problem === undefined) wanted.set(input.key, input);
    else problems.push(`${input.location}: ${problem}`);
  }
  if (wanted.size === 0 && !options.prune) return { steps: [], unchanged: 0, problems };
  const markers = await readMarkers(client, options.owner);
  const outcomes = await inParallel([...wanted.values()], async (input) =>
    planKey(input, await client.kv.get(input.key), markers.get(input.key) ?? [], options),
  );
  const writes = outcomes.filter((outcome) => typeof outcome === 'object');
  const unwanted = [...markers.values()]
    .flat()
    .filter(({ owner, key }) => options.prune && owner === options.owner && !wanted.has(key));
  const removals = await inParallel(unwanted, async (marker) =>
    planRemoval(marker, await client.kv.get(marker.key)),
  );
  return {
    steps: [...writes, ...removals],
    unchanged: wanted.size - writes.length,
    problems: [...problems, ...outcomes.filter((outcome) => typeof outcome === 'string')],
  };
}

/** @returns a step, a problem, or undefined if the key is up to date */
function planKey(
  { key, value, flags, location }: KeyInput,
  present: KvEntry | undefined,
  markers: readonly Marker[],
  options: PlanOptions,
): KeyStep | string | undefined {
  const Value = Buffer.from(value).toString('base64');
  const details = [
    ...(present && (present.Value ?? '') === Value ? [] : [`new value of ${value.length} bytes`]),
    ...(present && BigInt(present.Flags) !== BigInt(flags) ? [`flags: ${present.Flags} -> ${flags}`] : []),
  ];
  const owner = present ? keyOwner(present, markers) : '';
  const action = present ? actionFor(details.length === 0, owner, options) : 'add';
  if (action === undefined) return undefined;
  if (action === 'conflict') return `${location}: ${conflictText(key, owner)}`;
  if (action === 'adopt') return { action, name: key, details, markers, change: undefined };
  if (value.length > MAX_VALUE_BYTES) return `${location}: the value exceeds ${MAX_VALUE_BYTES / 1024} KiB`;
  return { action, name: key, details, markers, change: changeOf(key, { Value, Flags: flags }, present) };
}

function planRemoval(marker: Marker, present: KvEntry | undefined): KeyStep {
  const step = { action: 'remove', markers: [marker] } as const;
  return present !== undefined && keyOwner(present, [marker]) !== ''
    ? { ...step, name: marker.key, details: [], change: changeOf(marker.key, undefined, present) }
    : { ...step, name: marker.entry.Key, details: ['outdated owner marker'], change: undefined };
}

/** Markers follow their keys, so the next run adopts or cleans up whatever an interruption leaves behind. */
export async function writeKeys(
  client: ApiClient,
  steps: readonly KeyStep[],
  owner: string,
  { signal, onWritten }: Pick<BulkOptions, 'signal' | 'onWritten'>,
): Promise<BulkFailure<KeyStep>[]> {
  const failures = new Map<KeyStep, string>();
  const commit = async (
    batch: readonly KeyStep[],
    changesOf: (step: KeyStep) => Promise<Change[]>,
  ): Promise<KeyStep[]> => {
    const pairs = await inParallel(batch, async (step) =>
      (await changesOf(step)).map((change) => [change, step] as const),
    );
    const origins = new Map(pairs.flat());
    for (const { change, reason } of await write(client, [...origins.keys()])) {
      const step = origins.get(change);
      if (step)
        failures.set(
          step,
          change.key === step.name ? reason : `cannot update its owner marker ${change.key}: ${reason}`,
        );
    }
    return batch.filter((step) => !failures.has(step));
  };
  for (let at = 0; at < steps.length && !signal.aborted; at += BATCH_SIZE) {
    const written = await commit(steps.slice(at, at + BATCH_SIZE), async ({ change }) =>
      change ? [change] : [],
    );
    for (const _ of await commit(written, (step) => markerChanges(client, step, owner))) onWritten();
  }
  return [...failures].map(([item, reason]) => ({ item, reason }));
}

async function markerChanges(
  client: ApiClient,
  { action, name, markers }: KeyStep,
  owner: string,
): Promise<Change[]> {
  const removal = ({ entry }: Marker): Change => changeOf(entry.Key, undefined, entry);
  if (action === 'remove') return markers.map(removal);
  const entry = await client.kv.get(name);
  if (entry === undefined || keyOwner(entry, markers) === owner) return [];
  const own = markers.find((marker) => marker.owner === owner);
  const content = { Value: btoa(String(entry.CreateIndex)), Flags: 0 };
  const superseded = markers.filter((marker) => marker !== own && keyOwner(entry, [marker]) !== '');
  return [...superseded.map(removal), changeOf(`${MARKER_PREFIX}${owner}/${name}`, content, own?.entry)];
}

type Content = Pick<KvEntry, 'Value' | 'Flags'>;

/** A check-and-set change for the writer of `import`. */
function changeOf(key: string, wanted: Content | undefined, present: KvEntry | undefined): Change {
  const itemOf = (shown: Content): Item => ({
    name: key,
    value: { Key: key, Flags: shown.Flags, Value: shown.Value },
    shown,
    text: key + shown.Value,
  });
  return {
    kind: 'keys',
    key,
    name: key,
    wanted: wanted && itemOf(wanted),
    present: present && itemOf(present),
  };
}
