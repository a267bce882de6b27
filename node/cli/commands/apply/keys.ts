/**
 * Plans and writes the keys of `apply`.
 *
 * Keys have no metadata, so ownership is recorded in a marker key, `proconsul/owners/OWNER/KEY`. Its value is
 * the key's CreateIndex: a key that someone deletes and creates again no longer has the owner.
 */

import type { BulkFailure, BulkOptions } from '../../../../shared/apply/bulk.ts';
import type { KeyInput } from '../../../../shared/apply/input.ts';
import {
  actionFor,
  conflictText,
  type Plan,
  type PlanOptions,
  type Step,
} from '../../../../shared/apply/plan.ts';
import { statusOf } from '../../../../shared/apply/registry.ts';
import { batches, MAX_TXN_OPERATIONS } from '../../../../shared/catalog/transaction-batches.ts';
import { valueText } from '../../../../shared/client/kv.ts';
import { decodeJsonResponse } from '../../../../shared/client/transport.ts';
import { isCredentialName } from '../../../../shared/instances/passwords.ts';
import type { KvEntry } from '../../../../shared/model/kv.ts';
import type { TxnError } from '../../../../shared/model/txn.ts';
import type { ApiClient } from '../../../cli-runtime/api-client.ts';
import type { Change } from '../../../migration/plans/changes.ts';
import type { Item } from '../../../migration/sources/contents.ts';
import { write } from '../../../migration/writes.ts';
import { readBatch, readKeys } from './key-reads.ts';
import { valueChange } from './value-change.ts';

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
  /** The entry when it was planned. */
  readonly present: KvEntry | undefined;
}

export interface KeyPlan extends Plan<KeyStep> {
  /** How many keys the owner has now. Complete only with `prune`. */
  readonly owned: number;
  /** The number of the owner's markers whose keys are not in the input. */
  readonly missing: number;
}

export interface KeyPlanOptions extends PlanOptions {
  readonly hidesValues: boolean;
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

export function keyOwner(
  { CreateIndex }: Pick<KvEntry, 'CreateIndex'>,
  markers: readonly Marker[] = [],
): string {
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
  options: KeyPlanOptions,
): Promise<KeyPlan> {
  const problems: string[] = [];
  const wanted = new Map<string, KeyInput>();
  for (const input of inputs) {
    const first = wanted.get(input.key);
    const problem = first
      ? `duplicate key, first used in ${first.location}; remove one of them`
      : keyNameProblem(input.key);
    if (problem === undefined) wanted.set(input.key, input);
    else problems.push(`${input.location}: ${problem}`);
  }
  if (wanted.size === 0 && !options.prune) return { steps: [], unchanged: 0, owned: 0, missing: 0, problems };
  const markers = await readMarkers(client, options.owner);
  const missing = [...markers.values()]
    .flat()
    .filter(({ owner, key }) => owner === options.owner && !wanted.has(key));
  const unwanted = options.prune ? missing : [];
  const entries = await readKeys(client, [...wanted.keys(), ...unwanted.map(({ key }) => key)]);
  const outcomes = [...wanted.values()].map((input) =>
    planKey(input, entries.get(input.key), markers.get(input.key) ?? [], options),
  );
  const writes = outcomes.filter((outcome) => typeof outcome === 'object');
  const removals = unwanted.map((marker) => planRemoval(marker, entries.get(marker.key), options));
  return {
    steps: [...writes, ...removals],
    unchanged: wanted.size - writes.length,
    missing: missing.length,
    owned: [...entries.values()].filter((entry) => keyOwner(entry, markers.get(entry.Key)) === options.owner)
      .length,
    problems: [...problems, ...outcomes.filter((outcome) => typeof outcome === 'string')],
  };
}

/** @returns a step, a problem, or undefined if the key is up to date */
function planKey(
  { key, value, flags, location }: KeyInput,
  present: KvEntry | undefined,
  markers: readonly Marker[],
  options: KeyPlanOptions,
): KeyStep | string | undefined {
  const bytes = Buffer.from(value);
  const Value = bytes.toString('base64');
  const isSameValue = present !== undefined && (present.Value ?? '') === Value;
  const isSameFlags = BigInt(present?.Flags ?? 0) === BigInt(flags);
  const owner = present ? keyOwner(present, markers) : '';
  const action = present ? actionFor(isSameValue && isSameFlags, owner, options) : 'add';
  if (action === undefined) return undefined;
  if (action === 'conflict') return `${location}: ${conflictText(key, owner)}`;
  const step = { action, name: key, markers, present };
  if (action === 'adopt') return { ...step, details: [], change: undefined };
  if (value.length > MAX_VALUE_BYTES)
    return `${location}: the value exceeds ${MAX_VALUE_BYTES / 1024} KiB; split it into several keys`;
  const shown = isSameValue
    ? { details: [] }
    : valueChange(present && bytesOf(present), bytes, isHidden(key, options));
  const details = [...shown.details, ...(isSameFlags ? [] : [`flags: ${present?.Flags ?? 0} -> ${flags}`])];
  return { ...step, ...shown, details, change: changeOf(key, { Value, Flags: flags }, present) };
}

function planRemoval(marker: Marker, present: KvEntry | undefined, options: KeyPlanOptions): KeyStep {
  const step = { action: 'remove', markers: [marker], present } as const;
  if (present === undefined || keyOwner(present, [marker]) === '')
    return { ...step, name: marker.entry.Key, details: ['outdated owner marker'], change: undefined };
  const shown = valueChange(bytesOf(present), undefined, isHidden(marker.key, options));
  return { ...step, ...shown, name: marker.key, change: changeOf(marker.key, undefined, present) };
}

function isHidden(key: string, { hidesValues }: KeyPlanOptions): boolean {
  return hidesValues || isCredentialName(key.slice(key.lastIndexOf('/') + 1));
}

function bytesOf({ Value }: KvEntry): Buffer {
  return Buffer.from(Value ?? '', 'base64');
}

/** Markers follow their keys, so the next run adopts or cleans up whatever an interruption leaves behind. */
export async function writeKeys(
  client: ApiClient,
  steps: readonly KeyStep[],
  owner: string,
  { signal, onWritten }: Pick<BulkOptions<KeyStep>, 'signal' | 'onWritten'>,
): Promise<BulkFailure<KeyStep>[]> {
  const failures = new Map<KeyStep, string>();
  const commit = async (
    batch: readonly KeyStep[],
    changesOf: (step: KeyStep) => Change[],
  ): Promise<KeyStep[]> => {
    const origins = new Map(
      batch.flatMap((step) => changesOf(step).map((change) => [change, step] as const)),
    );
    for (const { change, reason } of await write(client, [...origins.keys()])) {
      const step = origins.get(change);
      if (step)
        failures.set(
          step,
          change.key === step.name
            ? reason
            : `${step.change ? 'applied, but ' : ''}cannot update its owner marker ${change.key}: ${reason}`,
        );
    }
    return batch.filter((step) => !failures.has(step));
  };
  for (let at = 0; at < steps.length && !signal.aborted; at += BATCH_SIZE) {
    const batch = steps.slice(at, at + BATCH_SIZE);
    for (const [step, reason] of await deniedMarkers(client, batch, owner)) failures.set(step, reason);
    const written = await commit(
      batch.filter((step) => !failures.has(step)),
      ({ change }) => (change ? [change] : []),
    );
    const added = written.filter(({ action }) => action === 'add').map(({ name }) => name);
    const created = new Map((await readBatch(client, added)).map((entry) => [entry.Key, entry]));
    await commit(written, (step) => markerChanges(step, step.present ?? created.get(step.name), owner));
    for (const step of written) if (step.change || !failures.has(step)) onWritten(step);
  }
  return [...failures].map(([item, reason]) => ({ item, reason }));
}

/**
 * The steps whose keys must stay as they are, because the token may not write their markers. A new key's marker needs
 * its CreateIndex, so the two cannot share a transaction. One that cannot succeed reports the permissions instead.
 */
async function deniedMarkers(
  client: ApiClient,
  steps: readonly KeyStep[],
  owner: string,
): Promise<Map<KeyStep, string>> {
  const probes = steps
    .filter(({ change }) => change)
    .flatMap((step) =>
      markerChanges(step, step.present ?? { CreateIndex: 0 }, owner).map(({ key }) => ({ step, key })),
    );
  const denied = new Map<KeyStep, string>();
  for (const batch of batches(probes, ({ key }) => key.length, MAX_TXN_OPERATIONS)) {
    const body = JSON.stringify(
      batch.map(({ key }) => ({ KV: { Verb: 'cas', Key: key, Index: Number.MAX_SAFE_INTEGER } })),
    );
    // The writes report a refusal of the whole request.
    const response = await client.send({ method: 'PUT', path: '/v1/txn', body, accept: [403, 409, 413] });
    if (response.status !== 409) continue;
    for (const { OpIndex, What } of decodeJsonResponse<{ Errors: TxnError[] }>(response).value.Errors) {
      const probe = batch[OpIndex];
      if (probe && /permission denied/i.test(What))
        denied.set(
          probe.step,
          `left unchanged, because its owner marker ${probe.key} cannot be written; check -owner: ${What}`,
        );
    }
  }
  return denied;
}

function markerChanges(
  { action, name, markers }: KeyStep,
  entry: Pick<KvEntry, 'CreateIndex'> | undefined,
  owner: string,
): Change[] {
  const removal = ({ entry }: Marker): Change => changeOf(entry.Key, undefined, entry);
  if (action === 'remove') return markers.map(removal);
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
