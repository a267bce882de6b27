/** Compares imported keys with the stored ones, and plans writes that overwrite only what the preview showed. */

import type { Plan, ServiceStep } from '../../../shared/apply/plan.ts';
import { readInParts } from '../../../shared/catalog/transaction-batches.ts';
import { messageOf } from '../../../shared/errors.ts';
import { parseUint64Json } from '../../../shared/formats/uint64-json.ts';
import type { KvEntry } from '../../../shared/model/kv.ts';
import { ApiError, type CallApi } from '../api.ts';
import { byteSize } from '../format.ts';
import { keyPath, keyProblem } from '../kv/kv-key.ts';
import { transactKey } from '../kv/kv-transactions.ts';
import { bytesFromBase64, formFromBytes } from '../kv/kv-value.ts';
import { exactFlagsOf, type ImportedKey, type ImportedKeys } from './entries.ts';

/** The most operations that every supported Consul accepts in a transaction. */
const BATCH_SIZE = 64;
/** The default of `kv_max_value_size`. */
const DEFAULT_MAX_BYTES = 512 * 1024;
const SHOWN_CHARACTERS = 60;

type StoredKey = Pick<KvEntry, 'Flags' | 'Key' | 'ModifyIndex' | 'Session' | 'Value'>;

export interface ImportPlan extends Plan<ServiceStep> {
  /** The keys that it changes although a session holds them. */
  readonly locked: readonly string[];
}

/** Writes nothing. @throws ApiError if the stored keys cannot be read */
export async function planImport(
  call: CallApi,
  dc: string,
  { keys, problems }: ImportedKeys,
  signal?: AbortSignal,
): Promise<ImportPlan> {
  if (problems.length > 0) return { steps: [], unchanged: 0, problems, locked: [] };
  const steps: ServiceStep[] = [];
  const hidden: string[] = [];
  const held = new Set<string>();
  for (let at = 0; at < keys.length; at += BATCH_SIZE) {
    signal?.throwIfAborted();
    const batch = keys.slice(at, at + BATCH_SIZE);
    const entries = await readInParts(batch, (part) => readStored(call, dc, part));
    const stored = new Map(entries.map((entry) => [entry.Key, entry]));
    for (const wanted of batch) {
      const before = stored.get(wanted.key);
      if (before?.Session) held.add(wanted.key);
      if (before === undefined) hidden.push(`The token cannot read ${JSON.stringify(wanted.key)}.`);
      else steps.push(...stepsOf(call, dc, wanted, before));
    }
  }
  const locked = steps.flatMap(({ name }) => (held.has(name) ? name : []));
  return { steps, unchanged: keys.length - steps.length, problems: hidden, locked };
}

/** A key that does not exist has index 0. A key that the token cannot read is absent. */
async function readStored(call: CallApi, dc: string, keys: readonly ImportedKey[]): Promise<StoredKey[]> {
  const read = async (Verb: string): Promise<KvEntry[]> => {
    const body = new TextEncoder().encode(
      JSON.stringify(keys.map(({ key }) => ({ KV: { Verb, Key: key } }))),
    );
    const { isFound, text } = await call({ method: 'PUT', path: '/v1/txn', query: { dc }, body });
    if (!isFound) throw new ApiError(404, 'The agent does not support /v1/txn.');
    const { Results } = parseUint64Json(text) as { Results: { KV: KvEntry }[] | null };
    return Results?.map(({ KV }) => KV) ?? [];
  };
  return read('get-or-empty').catch(async (error: unknown) => {
    if (!messageOf(error).includes('unknown KV verb')) throw error;
    // Older versions of Consul lack that verb. There a hidden key looks new, and check-and-set protects it.
    const absent = keys.map(({ key }) => ({ Key: key, Value: null, Flags: 0, ModifyIndex: 0 }));
    return [...absent, ...(await read('get-tree'))];
  });
}

function stepsOf(
  call: CallApi,
  dc: string,
  { flags, key, value }: ImportedKey,
  before: StoredKey,
): ServiceStep[] {
  const isNew = before.ModifyIndex === 0;
  const [oldValue, oldFlags] = [before.Value ?? '', exactFlagsOf(before.Flags)];
  if (!isNew && oldValue === value && oldFlags === flags) return [];
  const body = bytesFromBase64(value);
  const isReachable = keyProblem(key) === undefined;
  const details = [
    isNew ? summaryOf(body) : oldValue !== value && valueChange(bytesFromBase64(oldValue), body),
    oldFlags !== flags && `flags: ${oldFlags} -> ${flags}`,
    body.length > DEFAULT_MAX_BYTES && `larger than the default limit of ${byteSize(DEFAULT_MAX_BYTES)}`,
    !isReachable && 'only transactions can address this name',
  ].filter((detail) => detail !== false);
  const write = async () => {
    const query = { dc, cas: before.ModifyIndex, flags };
    const request = { method: 'PUT', path: `/v1/kv/${keyPath(key)}`, query, body } as const;
    // A transaction limits the size of a value more tightly, so it is used only where it is needed.
    const { text } = await (isReachable ? call(request) : transactKey(call, request));
    if (text.trim() !== 'true') throw new ApiError(409, 'the key was modified after the preview');
  };
  return [{ action: isNew ? 'add' : 'change', name: key, details, write }];
}

/** Long texts are shown from just before their first difference. */
function valueChange(before: Uint8Array, after: Uint8Array): string {
  const [old = '', next = ''] = [before, after].map(textOf);
  let common = 0;
  while (common < old.length && old[common] === next[common]) common++;
  const from = common < SHOWN_CHARACTERS / 2 ? 0 : common - SHOWN_CHARACTERS / 4;
  return `${summaryOf(before, from)} -> ${summaryOf(after, from)}`;
}

function summaryOf(bytes: Uint8Array, from = 0): string {
  const text = textOf(bytes);
  if (text === undefined) return `binary, ${byteSize(bytes.length)}`;
  const to = from + SHOWN_CHARACTERS;
  return `${from > 0 ? '…' : ''}${JSON.stringify(text.slice(from, to))}${text.length > to ? '…' : ''}`;
}

function textOf(bytes: Uint8Array): string | undefined {
  return formFromBytes('text', bytes) ?? formFromBytes('crlf', bytes)?.replaceAll('\n', '\r\n');
}
