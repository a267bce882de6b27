/** Receives the large lists that the gateway parses itself, and counts them against its memory limit. */

import type { CopyBudget } from '../../shared/catalog/list-copies.ts';
import { ConsulError, messageOf } from '../../shared/errors.ts';
import { type ListFormat, type ReceivedList, readJsonList } from '../../shared/formats/json-batches.ts';
import { type Body, collect } from '../../shared/http/body.ts';
import { ledger } from '../../shared/load/ledger.ts';
import type { UpstreamResponse } from './message.ts';

const MIB = 2 ** 20;
/** A response up to this size is kept as it was sent, and parsed at once. */
export const MAX_SMALL_BYTES = MIB;
/** The memory of a Worker's isolate, and the assumption for an application that embeds the gateway. */
export const ASSUMED_LIMIT_BYTES = { worker: 128 * MIB, embedded: 512 * MIB };
/** Parts of the memory limit, half of which is the heap. Lists that are arriving may exceed the share of those kept. */
const SHARE = { kept: 0.32, all: 0.4 };
/** The text, and the values that are parsed from it, take about this multiple of a response's size. */
const PARSED_FACTOR = 3;

/** Invariant: `#keptBytes` and `#arrivingBytes` are the sums of what has been added and not yet subtracted. */
export class ListMemory implements CopyBudget {
  readonly #limitBytes: () => number;
  #keptBytes = 0;
  #arrivingBytes = 0;
  readonly #charge = ledger.charge('list');
  /** The account whose remainder this is. */
  #parent: ListMemory | undefined;
  #reclaimers: (() => void)[] = [];

  /** @param assumedBytes applies unless the program has limited the ledger */
  constructor(assumedBytes: number) {
    this.#limitBytes = () => (Number.isFinite(ledger.limitBytes) ? ledger.limitBytes : assumedBytes);
  }

  /** The size of the largest response that can be parsed at once. */
  get maxBodyBytes(): number {
    return Math.max(MAX_SMALL_BYTES, this.#roomBytes() / PARSED_FACTOR);
  }

  /** @param reclaim frees what is not in use */
  onShortage(reclaim: () => void): void {
    this.#reclaimers.push(reclaim);
  }

  add(bytes: number): void {
    this.#keptBytes += bytes;
    if (this.#parent === undefined) this.#charge.resize(this.#keptBytes);
  }

  /** @returns whether the bytes fit. They are counted either way */
  addArriving(bytes: number): boolean {
    this.#arrivingBytes += bytes;
    return bytes <= 0 || !this.#isShort(() => this.#roomBytes() < 0);
  }

  isExceeded(): boolean {
    return this.#isShort(() => this.#allKeptBytes() > SHARE.kept * this.#limitBytes());
  }

  /** An account of what is left, for one Workers request. A cancelled request could not release a shared one. */
  remainder(): ListMemory {
    const own = new ListMemory(this.#limitBytes());
    own.#parent = this;
    own.#reclaimers = [...this.#reclaimers];
    return own;
  }

  refusal(path: string): ConsulError {
    const text = `The response to ${path.slice(0, 256)} does not fit into the gateway's memory limit of ${Math.round(this.#limitBytes() / MIB)} MiB. Select fewer instances, as with a tag, or give the gateway more memory.`;
    return new ConsulError('rate-limited', 503, text);
  }

  #roomBytes(): number {
    return SHARE.all * this.#limitBytes() - this.#allKeptBytes() - this.#arrivingBytes;
  }

  #allKeptBytes(): number {
    return this.#keptBytes + (this.#parent === undefined ? 0 : this.#parent.#keptBytes);
  }

  #isShort(isShort: () => boolean): boolean {
    if (!isShort()) return false;
    for (const reclaim of this.#reclaimers) reclaim();
    return isShort();
  }
}

/** Buffers a response, unless it is a success that exceeds `MAX_SMALL_BYTES`. */
export async function withinSmallSize(
  response: UpstreamResponse,
): Promise<UpstreamResponse & { readonly isLarge?: true }> {
  if (response.status !== 200) return response;
  const body = await collect(response.body, MAX_SMALL_BYTES).catch(brokenOff);
  const isSmall = body instanceof Uint8Array && body.length <= MAX_SMALL_BYTES;
  // `body` is one of the union's types, each of which is a response.
  return (isSmall ? { ...response, body } : { ...response, body, isLarge: true }) as UpstreamResponse;
}

/**
 * @param formatOf is given a function that charges the bytes of each item that is kept
 * @throws ConsulError 503 if the items do not fit, or 502 if the body is broken
 */
export async function receiveList<Item>(
  body: Body,
  memory: ListMemory,
  path: string,
  formatOf: (charge: (bytes: number) => void) => ListFormat<Item>,
): Promise<ReceivedList<Item>> {
  let chargedBytes = 0;
  const release = () => {
    memory.addArriving(-chargedBytes);
    chargedBytes = 0;
  };
  const charge = (bytes: number): void => {
    chargedBytes += bytes;
    // A small response never fails, and the room of a list that does lets the others finish.
    if (memory.addArriving(bytes) || chargedBytes <= MAX_SMALL_BYTES) return;
    release();
    throw memory.refusal(path);
  };
  return readJsonList(chunksOf(body), formatOf(charge)).catch(brokenOff).finally(release);
}

async function* chunksOf(body: Body): AsyncGenerator<Uint8Array> {
  if (body instanceof Uint8Array) return yield body;
  const reader = body.getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) yield next.value;
  } finally {
    // The stream has ended, failed or is no longer wanted.
    reader.cancel().catch(() => undefined);
  }
}

function brokenOff(error: unknown): never {
  if (error instanceof ConsulError) throw error;
  throw new ConsulError('internal', 502, `The agent's response is incomplete: ${messageOf(error)}`);
}
